package memgroup

import (
	"fmt"
	"os"
	"strings"

	_ "github.com/warmlog/warmlog/internal/base/only64" // device numbers need Unix
	"golang.org/x/sys/unix"
)

// NewThrottle creates a group that limits the read requests and bytes per second on the disk of a directory. It needs
// root on Linux.
//
// Sources: the kernel's Documentation/admin-guide/cgroup-v2.rst and cgroup-v1/blkio-controller.rst.
func NewThrottle(dir string, requests, bytes int64) (*Group, error) {
	disk, err := diskOf(dir)
	if err != nil {
		return nil, fmt.Errorf("find the disk of %s: %w", dir, err)
	}
	v1 := limits{
		"blkio.throttle.read_iops_device": fmt.Sprintf("%s %d", disk, requests),
		"blkio.throttle.read_bps_device":  fmt.Sprintf("%s %d", disk, bytes),
	}
	v2 := limits{"io.max": fmt.Sprintf("%s riops=%d rbps=%d", disk, requests, bytes)}
	g, err := blockIO.create(v1, v2)
	if err != nil {
		return nil, fmt.Errorf("create group with read limits: %w", err)
	}
	return g, nil
}

// diskOf returns major:minor of the whole disk that has a directory. The kernel refuses limits for a partition.
func diskOf(dir string) (string, error) {
	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil {
		return "", err
	}
	device := fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(uint64(st.Dev)), unix.Minor(uint64(st.Dev)))
	if _, err := os.Stat(device + "/partition"); err == nil {
		device += "/.." // the parent of the link's target, so the path must not be cleaned
	}
	number, err := os.ReadFile(device + "/dev")
	return strings.TrimSpace(string(number)), err
}
