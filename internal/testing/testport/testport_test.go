package testport

import (
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestAddressesInUseAreNotGivenAgain(t *testing.T) {
	var served string
	t.Run("an ended test", func(t *testing.T) { served = Address(t) })
	server, err := net.Listen("tcp", served)
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	unused := Address(t)

	tried.Store(0) // as in another process that begins at the same port
	for range 10 {
		if got := Address(t); got == served || got == unused {
			t.Fatalf("got %s; a server listens at %s, and a test has %s", got, served, unused)
		}
	}
}

func TestReservedAddressIsNotGivenAgain(t *testing.T) {
	reserved, release, err := Reserve()
	if err != nil {
		t.Fatal(err)
	}
	defer release()

	tried.Add(-1) // the next search begins at the same port
	if got := Address(t); got == reserved {
		t.Errorf("%s was given twice", got)
	}
}

func TestPortOfAClosedListenerStaysWithItsTest(t *testing.T) {
	l := Listen(t)
	must(t, l.Close())
	tried.Add(-1) // the next search begins at the same port
	if got := Address(t); got == l.Addr().String() {
		t.Errorf("%s was given twice", got)
	}
}

func TestRestartWaitsForEachCopyOfTheListener(t *testing.T) {
	l := Listen(t)
	copied, err := l.(*net.TCPListener).File() // as a child process has one
	must(t, err)
	must(t, l.Close())
	synctest.Test(t, func(t *testing.T) {
		time.AfterFunc(time.Second, func() { _ = copied.Close() })
		next, err := net.Listen("tcp", AwaitClosed(t, l.Addr().String()))
		must(t, err)
		must(t, next.Close())
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
