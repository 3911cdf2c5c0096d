package main

import (
	"fmt"
	"io"
	"os"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testproc"
	"golang.org/x/sys/unix"
)

// screen is a pseudo-terminal.
type screen struct {
	device   *os.File // for the command
	keyboard io.Writer
	text     *testproc.Log
}

func newScreen(t *testing.T) screen {
	fd, err := unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		t.Skip("needs pseudo-terminals: ", err)
	}
	user := os.NewFile(uintptr(fd), "ptmx")
	t.Cleanup(func() { _ = user.Close() })
	storetest.Must(t, unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetUint32(fd, unix.TIOCGPTN)
	storetest.Must(t, err)
	device, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	storetest.Must(t, err)
	t.Cleanup(func() { _ = device.Close() })
	s := screen{device, user, new(testproc.Log)}
	go func() { _, _ = io.Copy(s.text, user) }() // until it is closed
	return s
}
