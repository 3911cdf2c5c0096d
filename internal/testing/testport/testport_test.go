package testport

import (
	"net"
	"testing"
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
