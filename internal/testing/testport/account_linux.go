package testport

import (
	"errors"
	"net"
	"os"
	"syscall"
	"testing"
)

// DialerOf returns a dialer whose sockets belong to another account. It skips the test without root.
func DialerOf(t testing.TB, uid int) *net.Dialer {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	return &net.Dialer{Control: func(_, _ string, socket syscall.RawConn) (err error) {
		failure := socket.Control(func(fd uintptr) { err = syscall.Fchown(int(fd), uid, -1) })
		return errors.Join(failure, err)
	}}
}
