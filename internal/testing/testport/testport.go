// Package testport gives tests addresses at which a server can listen again after a restart. A port that the kernel has
// assigned will not do: while the server is down, any connection of the machine can get it.
package testport

import (
	"fmt"
	"net"
	"os"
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
	return find(t, func(port int64) bool { return claim(t, at(port)) })
}

// BrokerAddress is [Address] for the clients of a broker, which also listens two ports below.
func BrokerAddress(t testing.TB) string {
	t.Helper()
	return find(t, func(port int64) bool { return claim(t, at(port-2)) && claim(t, at(port)) })
}

func at(port int64) string { return fmt.Sprint("127.0.0.1:", port) }

func find(t testing.TB, claims func(port int64) bool) string {
	t.Helper()
	for range count {
		if port := first + (int64(os.Getpid())*1009+tried.Add(1))%count; claims(port) {
			return at(port)
		}
	}
	t.Fatal("no port is free")
	return ""
}

// claim reports whether an address was free. It does not listen there, because the child process of a parallel test
// would hold the port until its exec.
func claim(t testing.TB, address string) bool {
	lock, err := net.ListenPacket("udp", address)
	if err != nil {
		return false
	}
	t.Cleanup(func() { _ = lock.Close() }) // nothing was written
	connection, err := net.Dial("tcp", address)
	if err == nil {
		_ = connection.Close() // likewise
	}
	return err != nil
}
