// Package testport gives tests addresses at which a server can listen later, or again after a restart. A port that the
// kernel has assigned will not do: while the server is down, any socket of the machine can get it.
package testport

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"testing"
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

// claim reports whether an address was free. It does not listen there, because the child process of a parallel test
// would hold the port until its exec.
func (l *locks) claim(address string) bool {
	lock, err := net.ListenPacket("udp", address)
	if err != nil {
		return false
	}
	*l = append(*l, lock)
	connection, err := net.Dial("tcp", address)
	if err == nil {
		_ = connection.Close() // nothing was written
	}
	return err != nil
}

func (l locks) release() {
	for _, lock := range l {
		_ = lock.Close() // nothing was written
	}
}
