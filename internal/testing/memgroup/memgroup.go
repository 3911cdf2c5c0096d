// Package memgroup runs processes with little memory or a slow disk, for tests and measurements.
// As root, the parent does:
//
//	g, err := memgroup.New(256 << 20)
//	cmd.Env = append(os.Environ(), g.Env())
//	err = cmd.Run() // its main calls memgroup.Join first
//	err = g.Remove()
package memgroup

import (
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// variable holds the cgroup.procs file that a child writes itself to.
const variable = "WARMLOG_MEMORY_GROUP"

const cgroupMount = "/sys/fs/cgroup"

// controller has the names of a controller in both versions of cgroups.
type controller struct{ v1, v2 string }

var (
	memory  = controller{"memory", "memory"}
	blockIO = controller{"blkio", "io"}
)

// limits maps the control files of a group to their contents.
type limits map[string]string

// Group is a cgroup with a limit.
type Group struct {
	dir        string
	controller controller
}

// New creates a group with a memory limit in bytes. It needs root on Linux.
func New(limit int64) (*Group, error) {
	bytes := fmt.Sprint(limit)
	g, err := memory.create(limits{"memory.limit_in_bytes": bytes}, limits{"memory.max": bytes})
	if err != nil {
		return nil, fmt.Errorf("create memory group: %w", err)
	}
	return g, nil
}

// create creates a group with the limits for the version of cgroups that has the controller.
func (c controller) create(v1, v2 limits) (*Group, error) {
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return nil, err
	}
	parent, isV1 := c.parentGroup(string(own), cgroupMount)
	files := v2
	if isV1 {
		files = v1
	}
	dir, err := os.MkdirTemp(parent, "warmlog-")
	if err != nil {
		return nil, err
	}
	for name, text := range files {
		if err := control(dir, name, text); err != nil {
			return nil, errors.Join(err, os.Remove(dir))
		}
	}
	return &Group{dir, c}, nil
}

// control writes a control file. It fails in a directory that is no cgroup, because it does not create the file.
func control(dir, name, text string) error {
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}

// Enter moves a running process into the group. leave moves it back.
func (g *Group) Enter(pid int) (leave func() error, err error) {
	own, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	if err != nil {
		return nil, err
	}
	former, _ := g.controller.ownGroup(string(own), cgroupMount)
	if err := control(g.dir, "cgroup.procs", fmt.Sprint(pid)); err != nil {
		return nil, err
	}
	return func() error { return control(former, "cgroup.procs", fmt.Sprint(pid)) }, nil
}

// Env returns the environment variable that makes [Join] enter the group.
func (g *Group) Env() string { return variable + "=" + filepath.Join(g.dir, "cgroup.procs") }

// Join moves this process into the group that its environment names, if any. Memory that it already uses stays
// accounted to the former group.
func Join() error {
	procs := os.Getenv(variable)
	if procs == "" {
		return nil
	}
	if err := os.Unsetenv(variable); err != nil { // children stay in the group anyway
		return err
	}
	return os.WriteFile(procs, []byte("0"), 0)
}

// Remove deletes the group. Its processes must have ended or left; the kernel may take a moment to notice.
func (g *Group) Remove() error {
	err := os.Remove(g.dir)
	for range 1000 {
		if err == nil {
			return nil
		}
		time.Sleep(10 * time.Millisecond)
		err = os.Remove(g.dir)
	}
	return fmt.Errorf("remove cgroup: %w", err)
}

// ownGroup returns the directory of a process's group for a controller, and whether it belongs to cgroup v1. own is the
// content of /proc/PID/cgroup: lines of number:controllers:path.
func (c controller) ownGroup(own, mount string) (dir string, v1 bool) {
	dir = mount
	for line := range strings.Lines(own) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, group, _ := strings.Cut(rest, ":")
		if slices.Contains(strings.Split(controllers, ","), c.v1) {
			dir = filepath.Join(mount, c.v1, group)
			if _, err := os.Stat(dir); err != nil { // in a container, its own group is mounted
				dir = filepath.Join(mount, c.v1)
			}
			return dir, true
		}
		if controllers == "" {
			dir = filepath.Join(mount, path.Join("/", group))
		}
	}
	return dir, false
}

// parentGroup is like ownGroup, but returns the directory for new groups.
func (c controller) parentGroup(own, mount string) (dir string, v1 bool) {
	dir, v1 = c.ownGroup(own, mount)
	// A v2 group with processes cannot have children with limits, but an ancestor may.
	for !v1 && dir != mount && !c.limitsChildren(dir) {
		dir = filepath.Dir(dir)
	}
	return dir, v1
}

// limitsChildren reports whether the controller is enabled for the children of a v2 group.
func (c controller) limitsChildren(dir string) bool {
	text, err := os.ReadFile(filepath.Join(dir, "cgroup.subtree_control"))
	return err == nil && slices.Contains(strings.Fields(string(text)), c.v2)
}
