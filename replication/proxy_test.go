package replication_test

import (
	"context"
	"io"
	"net"
	"sync"
	"testing"
)

// proxy forwards the connections of a slave to its master, and causes faults at chosen bytes.
type proxy struct {
	t        testing.TB
	listener net.Listener
	done     sync.WaitGroup

	mu    sync.Mutex
	to    string              // address of the master; guarded by mu
	plan  func(n int) faults  // returns the faults of the n-th connection, from 0 on; guarded by mu
	conns map[net.Conn]string // open connections; guarded by mu
	count int                 // accepted connections; guarded by mu
}

// faults are the faults of one connection: up from the slave to the master, down from the master to the
// slave. nil: none.
type faults struct{ up, down fault }

// fault is called with received bytes, and with the number of bytes that were forwarded before. It returns
// how many of them to forward, and what happens then.
type fault func(n int64, b []byte) (int, event)

type event int

const (
	goOn  event = iota
	cut         // both directions are closed
	reset       // both directions are reset
	stall       // this direction forwards nothing more, and stays open
	half        // this direction is closed, the other one stays open
)

// at returns a fault that happens after n bytes.
func at(n int64, then event) fault {
	return func(gone int64, b []byte) (int, event) {
		if gone+int64(len(b)) < n {
			return len(b), goOn
		}
		return int(n - gone), then
	}
}

// bites forwards pieces of a size.
func bites(size int) fault {
	return func(_ int64, b []byte) (int, event) { return min(size, len(b)), goOn }
}

// always returns a plan with the same faults for each connection.
func always(f faults) func(int) faults { return func(int) faults { return f } }

// once returns a plan with faults of the first connection only.
func once(f faults) func(int) faults {
	return func(n int) faults {
		if n == 0 {
			return f
		}
		return faults{}
	}
}

// newProxy starts a proxy for the node at an address.
func newProxy(t testing.TB, to string, plan func(int) faults) *proxy {
	t.Helper()
	l, err := networkOf(t).Listen("127.0.0.1:0")
	must(t, err)
	p := &proxy{t: t, listener: l, to: to, plan: plan, conns: map[net.Conn]string{}}
	p.done.Go(p.accept)
	t.Cleanup(func() {
		l.Close()
		p.closeAll()
		p.done.Wait()
	})
	return p
}

func (p *proxy) address() string { return p.listener.Addr().String() }

// lead changes the address and the faults of later connections.
func (p *proxy) lead(to string, plan func(int) faults) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.to, p.plan, p.count = to, plan, 0
}

// closeAll closes all connections.
func (p *proxy) closeAll() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		c.Close()
	}
}

func (p *proxy) accept() {
	for {
		slave, err := p.listener.Accept()
		if err != nil {
			return
		}
		p.mu.Lock()
		to, f := p.to, p.plan(p.count)
		p.count++
		p.mu.Unlock()
		master, err := networkOf(p.t).Dial(context.Background(), to)
		if err != nil {
			slave.Close()
			continue
		}
		p.mu.Lock()
		p.conns[slave], p.conns[master] = "slave", "master"
		p.mu.Unlock()
		p.done.Go(func() {
			var both sync.WaitGroup
			both.Go(func() { carry(master, slave, f.up) })
			both.Go(func() { carry(slave, master, f.down) })
			both.Wait()
			slave.Close()
			master.Close()
			p.mu.Lock()
			defer p.mu.Unlock()
			delete(p.conns, slave)
			delete(p.conns, master)
		})
	}
}

// carry forwards one direction of a connection.
func carry(to, from net.Conn, f fault) {
	if f == nil {
		f = bites(1 << 20)
	}
	buf, gone := make([]byte, 64<<10), int64(0)
	for {
		n, err := from.Read(buf)
		for b := buf[:n]; len(b) > 0; {
			pass, then := f(gone, b)
			if _, err := to.Write(b[:pass]); err != nil {
				from.Close()
				return
			}
			gone += int64(pass)
			b = b[pass:]
			switch then {
			case cut, reset:
				if then == reset {
					_ = to.(socket).SetLinger(0)
					_ = from.(socket).SetLinger(0)
				}
				to.Close()
				from.Close()
				return
			case half:
				_ = to.(socket).CloseWrite()
				_, _ = io.Copy(io.Discard, from)
				return
			case stall:
				_, _ = io.Copy(io.Discard, from) // until an end closes the connection
				to.Close()
				return
			}
		}
		if err != nil {
			_ = to.(socket).CloseWrite() // the other direction may continue
			return
		}
	}
}
