package pagecache

import (
	"fmt"

	_ "github.com/warmlog/warmlog/internal/base/only64" // memory sizes are int64 and index slices
)

// Memory is the memory that this process may use, read at one moment. Sizes are in bytes.
type Memory struct {
	// RAM is the memory of the host.
	RAM int64
	// Limit is the limit of this process: the smallest of RAM, the limits of its cgroup and that group's ancestors, and
	// the memory that /proc/meminfo shows in a container. In an LXC container, as on Proxmox VE, only that file may
	// show the limit.
	Limit int64
	// Group is the cgroup that sets Limit, for example "cgroup v2 /a/b", or empty if RAM does. It is "container" if
	// only /proc/meminfo shows the limit.
	Group string
	// Source is the origin of Limit, for example "cgroup v2 /sys/fs/cgroup/a/b/memory.max".
	Source string
	// Used is the part of Limit in use, page cache included, or -1 if unknown.
	Used int64
	// Cache is the part of Used that is page cache of files, or -1 if unknown.
	Cache int64
	// Note is the reason why cgroup limits could not be read, so that Limit may be too high. It is usually empty.
	Note string
}

// ReadMemory reads how much memory this process may use. RocketMQ asks the JVM, which also reports the limit of a
// container from JDK 14 on, and in later updates of 8 and 11. Unreadable cgroup limits are no error: see [Memory].Note.
// The error is [errors.ErrUnsupported] on systems other than Linux and darwin.
func ReadMemory() (Memory, error) {
	m := Memory{Source: ramSource, Used: -1, Cache: -1}
	if err := m.read(); err != nil {
		return Memory{}, fmt.Errorf("read RAM size: %w", err)
	}
	return m, nil
}

// String returns, for example, "512 MiB of 24000 MiB (cgroup v2 /a/b), 120 MiB used, 80 MiB of it page cache".
func (m Memory) String() string {
	s := fmt.Sprintf("%d MiB (RAM)", m.Limit>>20)
	if m.Group != "" {
		s = fmt.Sprintf("%d MiB of %d MiB (%s)", m.Limit>>20, m.RAM>>20, m.Group)
	}
	if m.Used >= 0 {
		s += fmt.Sprintf(", %d MiB used", m.Used>>20)
	}
	if m.Cache >= 0 {
		s += fmt.Sprintf(", %d MiB of it page cache", m.Cache>>20)
	}
	if m.Note != "" {
		s += "; " + m.Note
	}
	return s
}
