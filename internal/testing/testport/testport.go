// Package testport gives a test ports that stay its own until it ends. A port that the kernel has assigned will not do:
// while the server is down, any socket of the machine can get it. A restart then fails, or the clients that still call
// the address reach the server of another test.
package testport

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// The ports lie below those that Linux and macOS assign.
const first, count = 20000, 12000

var tried atomic.Int64

// Address returns a free TCP address on the loopback interface. No other caller gets it before the test ends, not even
// in another process: the UDP port with the same number serves as a lock.
func Address(t testing.TB) string {
	t.Helper()
	return forTest(t, 0)
}

// BrokerAddress is [Address] for the clients of a broker, which also listens two ports below.
func BrokerAddress(t testing.TB) string {
	t.Helper()
	return forTest(t, -2, 0)
}

// RocketMQAddress is [BrokerAddress] for a broker that has its port for slaves where RocketMQ does, one above.
func RocketMQAddress(t testing.TB) string {
	t.Helper()
	return forTest(t, -2, 0, 1)
}

// Reserve is [Address] for a program, such as a benchmark. No other caller gets the address before release is called.
func Reserve() (address string, release func(), err error) {
	return find(0)
}

// Listen listens at an [Address] until the test ends, unless the caller closes the listener earlier.
func Listen(t testing.TB) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", Address(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() }) // it may be closed
	return l
}

// AwaitClosed waits until nothing listens at an IPv4 address of the test, and returns it. A server that restarts within
// the process needs that, because a child process of a parallel test has a copy of each socket until its exec.
func AwaitClosed(t testing.TB, address string) string {
	t.Helper()
	parsed := netip.MustParseAddrPort(address)
	waitfor.True(t, "the end of the listener at "+address, func() bool {
		return !errors.Is(tryBind(parsed), syscall.EADDRINUSE)
	})
	return address
}

// tryBind returns the error that a server would get at an IPv4 address. Unlike a connection, that disturbs no server
// that is there.
func tryBind(address netip.AddrPort) error {
	syscall.ForkLock.RLock() // no child process may get a copy of the socket
	defer syscall.ForkLock.RUnlock()
	socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		return err
	}
	return errors.Join(
		syscall.SetsockoptInt(socket, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1), // as net.Listen does
		syscall.Bind(socket, &syscall.SockaddrInet4{Addr: address.Addr().As4(), Port: int(address.Port())}),
		syscall.Close(socket),
	)
}

func forTest(t testing.TB, distances ...int64) string {
	t.Helper()
	address, release, err := find(distances...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)
	return address
}

func at(port int64) string { return fmt.Sprint("127.0.0.1:", port) }

// find returns an address after it has claimed the ports at the given distances from it.
func find(distances ...int64) (address string, release func(), err error) {
	for range count {
		port := first + (int64(os.Getpid())*1009+tried.Add(1))%count
		var held locks
		taken := func(distance int64) bool { return !held.claim(at(port + distance)) }
		if !slices.ContainsFunc(distances, taken) {
			return at(port), held.release, nil
		}
		held.release()
	}
	return "", nil, errors.New("no port is free")
}

// locks are the UDP sockets that keep other callers away from TCP ports.
type locks []net.PacketConn

// claim reports whether an address was free.
func (l *locks) claim(address string) bool {
	lock, err := net.ListenPacket("udp", address)
	if err != nil {
		return false
	}
	*l = append(*l, lock)
	return tryBind(netip.MustParseAddrPort(address)) == nil
}

func (l locks) release() {
	for _, lock := range l {
		_ = lock.Close() // nothing was written
	}
}
