package memnet_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog/internal/testing/memnet"
	"golang.org/x/net/nettest"
)

var clientIP, serverIP = netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")

const address = "10.0.0.2:80"

// connection is a network with two processes, and both ends of a connection between them.
type connection struct {
	*memnet.Network
	dialer, listener *memnet.Process
	client, server   net.Conn
}

func want(t *testing.T, what string, err, expected error) {
	t.Helper()
	if !errors.Is(err, expected) {
		t.Fatalf("%s: error %v, want %v", what, err, expected)
	}
}

func connect(t *testing.T) connection {
	c := connection{Network: memnet.New(0)}
	c.dialer, c.listener = c.Process(clientIP), c.Process(serverIP)
	l, err := c.listener.Listen(":80")
	want(t, "listen", err, nil)
	c.client, err = c.dialer.Dial(t.Context(), address)
	want(t, "dial", err, nil)
	c.server, err = l.Accept()
	want(t, "accept", err, nil)
	return c
}

// dial returns the error of another dial, which may take a minute.
func (c connection) dial() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	_, err := c.dialer.Dial(ctx, address)
	return err
}

// write returns the error of a write of n bytes, which may take a minute.
func write(c net.Conn, n int) error {
	_ = c.SetWriteDeadline(time.Now().Add(time.Minute))
	_, err := c.Write(make([]byte, n))
	return err
}

// read returns the error of a read of n bytes, which may take a minute.
func read(c net.Conn, n int) error {
	_ = c.SetReadDeadline(time.Now().Add(time.Minute))
	_, err := io.ReadFull(c, make([]byte, n))
	return err
}

func TestConnIsANetConn(t *testing.T) {
	nettest.TestConn(t, func() (net.Conn, net.Conn, func(), error) {
		c := connect(t)
		return c.client, c.server, func() { c.dialer.Kill(); c.listener.Kill() }, nil
	})
}

func TestCutHoldsBytesOfOneDirection(t *testing.T) {
	for cut, dial := range map[memnet.Cut]error{memnet.Silent: context.DeadlineExceeded, memnet.Stalled: nil} {
		synctest.Test(t, func(t *testing.T) {
			c := connect(t)
			c.SetFault(clientIP, serverIP, memnet.Fault{Cut: cut})
			want(t, "a write into the buffer", write(c.client, memnet.BufferSize), nil)
			want(t, "a write beyond it", write(c.client, 1), os.ErrDeadlineExceeded)
			want(t, "a read", read(c.server, 1), os.ErrDeadlineExceeded)
			want(t, "the other direction", errors.Join(write(c.server, 1), read(c.client, 1)), nil)
			want(t, "a dial", c.dial(), dial)
			want(t, "close", c.client.Close(), nil)

			time.AfterFunc(time.Second, func() { c.SetFault(clientIP, serverIP, memnet.Fault{}) })
			want(t, "a read after the cut", read(c.server, memnet.BufferSize), nil)
			want(t, "the end", read(c.server, 1), io.EOF)
		})
	}
}

func TestResetEndsConnectionsAndRefusesDials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t)
		time.AfterFunc(time.Second, func() { c.SetFault(serverIP, clientIP, memnet.Fault{Cut: memnet.Reset}) })
		want(t, "a read", read(c.server, 1), syscall.ECONNRESET)
		want(t, "a dial", c.dial(), syscall.ECONNREFUSED)
		c.SetFault(serverIP, clientIP, memnet.Fault{})
		want(t, "a write after the cut", write(c.client, 1), syscall.ECONNRESET)
		want(t, "a dial after the cut", c.dial(), nil)
	})
}

func TestDelayAndRateAddUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t)
		c.SetFault(clientIP, serverIP, memnet.Fault{Delay: time.Second, Rate: 16 << 10})
		began := time.Now()
		want(t, "a transfer", errors.Join(write(c.client, 64<<10), read(c.server, 64<<10)), nil)
		if took := time.Since(began); took != 5*time.Second {
			t.Errorf("the transfer took %v", took)
		}
	})
}

func TestKillClosesAllSocketsOfAProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t)
		next := c.Process(serverIP)
		_, err := next.Listen(address)
		want(t, "a second listener", err, syscall.EADDRINUSE)
		c.listener.Kill()
		want(t, "a read", read(c.client, 1), io.EOF)
		want(t, "a write", write(c.client, 1), syscall.EPIPE)
		want(t, "a dial", c.dial(), syscall.ECONNREFUSED)
		_, err = c.listener.Listen(address)
		want(t, "a listener of the killed process", err, net.ErrClosed)
		_, err = next.Listen(address)
		want(t, "a listener of the next process", err, nil)
	})
}
