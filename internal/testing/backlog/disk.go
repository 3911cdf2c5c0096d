package backlog

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/memgroup"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/pagecache"
)

// The read limits of a basic cloud volume, per second.
const (
	VolumeRequests = 3000
	VolumeBytes    = 125 << 20
)

// Disk is the disk of the temporary directory. The zero Disk has its full speed.
type Disk struct{ throttle *memgroup.Group }

// Volume returns a disk with the limits of a cloud volume, or skips the benchmark.
func Volume(t testing.TB) Disk {
	t.Helper()
	g, err := memgroup.NewThrottle(os.TempDir(), VolumeRequests, VolumeBytes)
	if err != nil {
		t.Skip("needs root, cgroups and a block device:", err)
	}
	t.Cleanup(func() { storetest.Must(t, g.Remove()) })
	return Disk{g}
}

// Measure applies the limits of the disk to a process while work runs. It adds the bytes that the process has read
// from devices to the result.
func (d Disk) Measure(t testing.TB, pid int, work func() Result) Result {
	t.Helper()
	if d.throttle != nil {
		leave, err := d.throttle.Enter(pid)
		storetest.Must(t, err)
		defer func() { storetest.Must(t, leave()) }()
	}
	before := DeviceBytes(t, pid)
	r := work()
	r.Read = DeviceBytes(t, pid) - before
	return r
}

// DeviceBytes returns the number of bytes that a process has read from devices.
func DeviceBytes(t testing.TB, pid int) (n int64) {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	storetest.Must(t, err)
	for line := range strings.Lines(string(text)) {
		_, _ = fmt.Sscanf(line, "read_bytes: %d", &n) // the other lines do not match
	}
	return n
}

// FirstSegment returns the file with the first GiB of the log.
func (l *Log) FirstSegment() string {
	return filepath.Join(layout.Store(l.Dir).CommitLog(), layout.FileName(0))
}

// Evict removes segments and queue files from the page cache. It skips the benchmark if the log stays resident, as on
// tmpfs. The last 4 MiB may stay, because a writer maps the pages around the end.
func (l *Log) Evict(t testing.TB) {
	t.Helper()
	for _, path := range storetest.DataFiles(t, l.Dir) {
		f, err := os.Open(path)
		storetest.Must(t, err)
		storetest.Must(t, pagecache.Evict(f))
		storetest.Must(t, f.Close())
	}
	if c := Resident(t, l.FirstSegment(), 0, max(l.Bytes-4<<20, 1)); c.Resident > c.Pages/100 {
		t.Skipf("needs a file system that can evict pages: %s keeps %d of %d", l.FirstSegment(), c.Resident, c.Pages)
	}
}

// Resident counts the resident pages of n bytes of a file, or skips the benchmark.
func Resident(t testing.TB, path string, off, n int64) pagecache.Count {
	t.Helper()
	f, err := os.Open(path)
	storetest.Must(t, err)
	defer f.Close()
	return storetest.Prober(t).Resident(f, nil, off, n)
}
