//go:build linux || darwin

package disktest

import (
	"io"
	"os"
	"sync"
	"testing"
)

// A child process has a copy of each descriptor of its parent from its fork until its exec. So the child of a parallel
// test can keep a deleted file, whose space then returns after [Fill]. Such a child also has a copy of this pipe, which
// is open from the first mount on. Reading the pipe therefore waits for the exec.
var children struct {
	sync.Mutex
	reader, writer *os.File
}

// awaitChildren waits until each child process that was forked since the previous call has reached its exec.
func awaitChildren(t testing.TB) {
	t.Helper()
	children.Lock()
	defer children.Unlock()
	reader, writer, err := os.Pipe()
	must(t, err)
	reader, children.reader = children.reader, reader
	writer, children.writer = children.writer, writer
	if reader == nil {
		return
	}
	defer reader.Close()
	must(t, writer.Close())
	_, err = io.Copy(io.Discard, reader)
	must(t, err)
}
