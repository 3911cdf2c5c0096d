package upgrade_test

import (
	"net"
	"os"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/nodeproc"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
)

// The last release has saved the address of its slave. An upgraded master still asks that slave, but its copy does not.
func TestCopyOfAStoreOfTheLastReleaseDialsNoNodeOfItsOriginal(t *testing.T) {
	t.Parallel()
	m, s := embeddedConfig(t), embeddedConfig(t)
	m.Listen, m.Acks = testport.Address(t), 1
	s.Listen, s.Acks, s.Master = testport.Address(t), 1, m.Listen
	master, slave := lastRelease.embed(t, m), lastRelease.embed(t, s)
	master.AwaitLeading(slave)
	appendOrders(t, master)
	master.Close()
	slave.Close()

	staging := m
	staging.Dir, staging.Listen = t.TempDir(), testport.Address(t)
	storetest.Must(t, os.CopyFS(staging.Dir, os.DirFS(m.Dir)))
	if dials(t, s.Listen, func() { promoteAndClose(t, staging) }) {
		t.Error("the copy has dialled the slave of its original")
	}
	if !dials(t, s.Listen, func() { promoteAndClose(t, m) }) {
		t.Error("the original has not dialled its slave")
	}
}

func promoteAndClose(t *testing.T, c nodeproc.Config) {
	t.Helper()
	p := today.embed(t, c)
	storetest.Must(t, p.Promote(true))
	p.Close()
}

// dials reports whether a connection reaches an address during a call. The kernel queues connections in order.
func dials(t *testing.T, address string, call func()) bool {
	t.Helper()
	l, err := net.Listen("tcp", testport.AwaitClosed(t, address))
	storetest.Must(t, err)
	defer l.Close()
	call()
	own, err := net.Dial("tcp", address)
	storetest.Must(t, err)
	defer own.Close()
	first, err := l.Accept()
	storetest.Must(t, err)
	defer first.Close()
	return first.RemoteAddr().String() != own.LocalAddr().String()
}
