package secret

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog/internal/testing/testport"
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// encryptBoth returns the ends of a connection with TLS.
func encryptBoth(t testing.TB, near, far net.Conn) (dialed, accepted TLSConn) {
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

// counted counts the writes to a connection.
type counted struct {
	net.Conn
	writes int
}

func (c *counted) Write(b []byte) (int, error) {
	c.writes++
	return c.Conn.Write(b)
}

func TestEachWriteArrivesWholeWithFewSystemCalls(t *testing.T) {
	near, far := net.Pipe()
	below := &counted{Conn: near}
	dialed, accepted := encryptBoth(t, below, far)
	for _, size := range []int{1, recordSize, recordSize + 1, 2 * recordSize, maxGathered, 1<<20 + 1, 1} {
		sent, got, read := make([]byte, size), make([]byte, size), make(chan error)
		_, _ = rand.Read(sent) // cannot fail
		go func() {
			_, err := io.ReadFull(accepted, got)
			read <- err
		}()
		below.writes = 0
		n, err := dialed.Write(sent)
		check(t, errors.Join(err, <-read))
		if n != size || !bytes.Equal(got, sent) || below.writes > size/maxGathered+1 {
			t.Errorf("%d of %d bytes in %d writes; equal: %v", n, size, below.writes, bytes.Equal(got, sent))
		}
	}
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

// BenchmarkStream sends frames over the loopback interface: in clear text, with crypto/tls alone, and as nodes do.
func BenchmarkStream(b *testing.B) {
	for _, size := range []int{40, 1 << 10, 64 << 10, 256 << 10} {
		for _, kind := range []string{"clear", "tls", "gathered"} {
			b.Run(fmt.Sprint(size, "/", kind), func(b *testing.B) { benchmarkStream(b, size, kind) })
		}
	}
}

func benchmarkStream(b *testing.B, size int, kind string) {
	l := testport.Listen(b)
	near, err := net.Dial("tcp", l.Addr().String())
	check(b, err)
	far, err := l.Accept()
	check(b, err)
	if kind != "clear" {
		near, far = encryptBoth(b, near, far)
	}
	if kind == "tls" {
		near = near.(*encrypted).Conn
	}
	read := make(chan error)
	go func() {
		_, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, struct{ io.Reader }{far}, make([]byte, 256<<10))
		read <- err
	}()
	frame := make([]byte, size)
	b.SetBytes(int64(size))
	for b.Loop() {
		_, err := near.Write(frame)
		check(b, err)
	}
	check(b, errors.Join(near.Close(), <-read, far.Close()))
}
