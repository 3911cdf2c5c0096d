package secret

import (
	"bytes"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// encryptBoth returns the ends of a connection with TLS.
func encryptBoth(t *testing.T, near, far net.Conn) (dialed, accepted TLSConn) {
	failure := make(chan error)
	go func() {
		var err error
		accepted, err = EncryptAccepted(far, far)
		failure <- err
	}()
	dialed, err := EncryptDialed(near, near)
	check(t, errors.Join(err, <-failure))
	t.Cleanup(func() { _, _ = dialed.Close(), accepted.Close() })
	return dialed, accepted
}

// A node closes connections while it holds locks.
func TestCloseDoesNotWaitForTheOtherEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		dialed, accepted := encryptBoth(t, near, far)
		began := time.Now()
		if check(t, dialed.Close()); time.Since(began) > 0 {
			t.Errorf("Close has taken %v", time.Since(began))
		}
		if _, err := accepted.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("the other end reads %v", err)
		}
	})
}

// The clock of a bubble begins in the year 2000.
func TestEncryptionNeedsNoRightClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for range 3 {
			near, far := net.Pipe()
			dialed, accepted := encryptBoth(t, near, far)
			ours, _, err := MAC(dialed, []byte("secret"), nil, nil)
			theirs, _, otherErr := MAC(accepted, []byte("secret"), nil, nil)
			if check(t, errors.Join(err, otherErr)); !bytes.Equal(ours, theirs) {
				t.Errorf("the proofs differ in %d", time.Now().Year())
			}
			time.Sleep(50 * 365 * 24 * time.Hour)
		}
	})
}
