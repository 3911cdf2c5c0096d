package pagecache

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const ramSource = "sysinfo"

func (m *Memory) read() error {
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return os.NewSyscallError("sysinfo", err)
	}
	m.RAM = int64(info.Totalram) * int64(info.Unit)
	m.Limit, m.Used = m.RAM, m.RAM-int64(info.Freeram)*int64(info.Unit)
	if err := errors.Join(m.readCgroups("/"), m.readMeminfo("/proc/meminfo")); err != nil {
		m.Note = "cgroup limits are incomplete: " + err.Error()
	}
	return nil
}

// readMeminfo applies the figures of /proc/meminfo, unless a cgroup has set a limit that is at least as low. On a host
// the file agrees with sysinfo. In an LXC container, lxcfs replaces it by the figures of the container. That can be the
// only sign of the limit: Proxmox VE sets it on a cgroup above those that the container sees.
func (m *Memory) readMeminfo(file string) error {
	content, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) { // systemd can hide the file
		return nil
	}
	if err != nil {
		return err
	}
	text := string(content)
	total, free := sumLines(text, "MemTotal:"), sumLines(text, "MemFree:")
	switch {
	case total <= 0:
		return fmt.Errorf("%s has no valid MemTotal", file)
	case total < m.Limit:
		m.Limit, m.Group, m.Source, m.Used = total, "container", file, -1
		if free >= 0 && free <= total {
			m.Used = total - free
		}
	case m.Group != "":
		return nil
	}
	m.Cache = sumLines(text, "Active(file):", "Inactive(file):")
	return nil
}

// cgroupVersion has the files of the memory controller in a version of cgroups. Sources: the kernel's
// Documentation/admin-guide/cgroup-v2.rst and cgroup-v1/memory.rst.
type cgroupVersion struct {
	name   string
	mount  string
	limits []string
	usage  string
	cache  []string // fields of memory.stat
}

// memory.high counts as a limit: above it the kernel reclaims page cache at once.
var (
	cgroupV1 = cgroupVersion{"cgroup v1", "/sys/fs/cgroup/memory", []string{"memory.limit_in_bytes"},
		"memory.usage_in_bytes", []string{"total_active_file", "total_inactive_file"}}
	cgroupV2 = cgroupVersion{"cgroup v2", "/sys/fs/cgroup", []string{"memory.max", "memory.high"},
		"memory.current", []string{"active_file", "inactive_file"}}
)

// readCgroups applies the limits of this process's cgroup and its ancestors. A container may see the group's path on
// the host while its own group is mounted as the root: missing directories are skipped. Only v1 reports the
// limit of ancestors that are hidden in this way, in memory.stat.
func (m *Memory) readCgroups(root string) error {
	text, err := os.ReadFile(path.Join(root, "/proc/self/cgroup"))
	if err != nil {
		return err
	}
	v, group := memoryGroup(string(text))
	var errs []error
	top := "" // the highest visible group with the smallest inherited limit
	inherited := int64(math.MaxInt64)
	for ; ; group = path.Dir(group) {
		dir := path.Join(root, v.mount, group)
		for _, name := range v.limits {
			limit, err := readNumber(path.Join(dir, name))
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				errs = append(errs, err)
			}
			if err == nil && limit < m.Limit {
				m.setLimit(v, group, path.Join(dir, name), limit)
			}
		}
		limit := sumFields(path.Join(dir, "memory.stat"), "hierarchical_memory_limit")
		if limit >= 0 && limit <= inherited {
			top, inherited = group, limit
		}
		if group == "/" {
			break
		}
	}
	if inherited < m.Limit {
		m.setLimit(v, top, path.Join(root, v.mount, top, "memory.stat"), inherited)
	}
	return errors.Join(errs...)
}

// setLimit sets a limit that was read from a file of a group, and reads the usage of that group.
func (m *Memory) setLimit(v *cgroupVersion, group, file string, limit int64) {
	m.Limit, m.Group, m.Source = limit, v.name+" "+group, v.name+" "+file
	dir := path.Dir(file)
	var err error
	if m.Used, err = readNumber(path.Join(dir, v.usage)); err != nil {
		m.Used = -1
	}
	m.Cache = sumFields(path.Join(dir, "memory.stat"), v.cache...)
}

// memoryGroup returns the group that limits the memory of a process, from its /proc/self/cgroup: lines of
// number:controllers:path. If v1 has the memory controller, v2 does not.
func memoryGroup(text string) (v *cgroupVersion, group string) {
	v, group = &cgroupV2, "/"
	for line := range strings.Lines(text) {
		f := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3)
		switch {
		case len(f) == 3 && slices.Contains(strings.Split(f[1], ","), "memory"):
			return &cgroupV1, path.Join("/", f[2])
		case len(f) == 3 && f[0] == "0":
			group = path.Join("/", f[2])
		}
	}
	return v, group
}

// readNumber reads a file with a number of bytes, or "max".
func readNumber(file string) (int64, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}
	n, err := strconv.ParseInt(strings.Replace(strings.TrimSpace(string(text)), "max", "9223372036854775807", 1), 10, 64)
	if errors.Is(err, strconv.ErrRange) { // kernels before 3.19 have 2^64 - 1 for no limit
		err = nil
	}
	return n, err
}

// sumFields is sumLines for the text of a file.
func sumFields(file string, names ...string) int64 {
	text, _ := os.ReadFile(file)
	return sumLines(string(text), names...)
}

// sumLines adds the values in lines of "name 4096" or "name: 4 kB", in bytes. It returns -1 if one is missing or
// invalid.
func sumLines(text string, names ...string) (sum int64) {
	missing := len(names)
	for line := range strings.Lines(text) {
		f := strings.Fields(line)
		if len(f) < 2 || !slices.Contains(names, f[0]) {
			continue
		}
		unit := int64(1)
		if len(f) == 3 { // kB
			unit = 1 << 10
		}
		n, err := strconv.ParseInt(f[1], 10, 64)
		if err != nil || n < 0 || n > (math.MaxInt64-sum)/unit {
			return -1
		}
		sum += n * unit
		missing--
	}
	if missing != 0 {
		return -1
	}
	return sum
}
