//go:build unix

package remoting

import (
	"context"
	"net"
	"os"
	"syscall"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// However many connections clients open, the process can still open files.
func TestConnectionsLeaveFileDescriptors(t *testing.T) {
	var was syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &was); err != nil {
		t.Fatal(err)
	}
	address, s := startServer(t, Options{})
	lower := was
	lower.Cur = 100
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &lower); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &was); err != nil {
			t.Error(err)
		}
	}()
	first := dial(t, address, Options{})
	if _, err := first.Call(context.Background(), &Command{}); err != nil {
		t.Fatal(err)
	}
	for i := 0; s.Counters().Refused == 0; i++ {
		if i > 37 { // each connection has two descriptors in this process
			t.Fatal("connections use the last quarter of the file descriptors")
		}
		before := s.Counters()
		c, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		waitfor.True(t, "the server to accept or refuse", func() bool { return s.Counters() != before })
	}
	for range 20 {
		f, err := os.Open(os.DevNull)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
	}
	if _, err := first.Call(context.Background(), &Command{}); err != nil {
		t.Error(err)
	}
}
