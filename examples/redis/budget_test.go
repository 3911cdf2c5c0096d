package main

import (
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

func TestClientsThatEachNeedMoreThanTheBudgetTakeTurns(t *testing.T) {
	t.Parallel()
	const part, parts = 1 << 20, 4
	s := &server{budget: newBudget(10 << 20)}
	var used atomic.Int64
	var clients sync.WaitGroup
	for range 64 {
		clients.Go(func() {
			c := &client{server: s}
			for range 100 {
				for range parts {
					c.reserve(part)
					if all := used.Add(part); all > bufferShare*s.budget.percent+parts*part {
						t.Errorf("the clients have %d bytes", all)
					}
				}
				used.Add(-parts * part)
				c.reserve(-c.reserved)
			}
		})
	}
	clients.Wait()
	if b := s.budget; b.buffers != 0 || b.overdraw != nil {
		t.Errorf("%d bytes stay reserved, or the overdraft of %p", b.buffers, b.overdraw)
	}
}

func TestFewConsumersAreAdmittedWithoutRoom(t *testing.T) {
	t.Parallel()
	b := newBudget(1 << 10) // any heap exceeds it
	for i := range 2 * spareConsumers {
		if got := b.admitConsumer(); got != (i < spareConsumers) {
			t.Fatalf("consumer %d is admitted: %v", i, got)
		}
	}
}

func TestStalledClientsLoseTheirMemory(t *testing.T) {
	t.Parallel()
	address := newProcess(t, "-memory", "64").start().address
	add := encode([]string{"XADD", "s", "*", "f", strings.Repeat("x", maxRequest-100)})
	stalled, c := dial(t, address), dial(t, address)
	ok(t, stalled.Conn.(*net.TCPConn).SetWriteBuffer(256<<10)) // the write must not end before the server reads
	_, err := stalled.Write(add[:len(add)-1])
	ok(t, err)
	c.do("XADD s * f small")
	c.fill("s", 1, 3<<20)
	c.want(":2", "XLEN s")
	if _, err := stalled.receive(); err == nil || os.IsTimeout(err) {
		t.Errorf("the connection of a stalled client has the error %v", err)
	}
}

// takeAll reads the stream s for ann without an acknowledgement. It returns the number of entries, and the last reply.
func takeAll(c *connection) (taken int, last value) {
	for {
		c.send("XREADGROUP GROUP g ann COUNT 5000 STREAMS s >")
		if last = c.next(); last.kind != '*' {
			return taken, last
		}
		taken += len(last.entries())
	}
}

func TestPendingEntriesEndAtTheBudget(t *testing.T) {
	t.Parallel()
	const entries = 220_000
	p := newProcess(t, "-memory", "64").start()
	c := dial(t, p.address)
	c.fill("s", entries, 1)
	c.do("XGROUP CREATE s g 0")
	taken, last := takeAll(c)
	if last.code() != "OOM" || taken < entries/2 {
		t.Fatalf("after %d entries the reply is %s", taken, last)
	}
	c.want(fmt.Sprint("*[:", taken, " "), "XPENDING s g")
	c.do("XADD s * f old-streams-go-on")

	helper := dial(t, p.address)
	helper.do("XAUTOCLAIM s g bob 0 0 COUNT 1") // this entry must not keep the memory of the others
	helper.want(fmt.Sprint(":", taken-1), "XGROUP DELCONSUMER s g ann")
	helper.eventually("XREADGROUP GROUP g bob COUNT 1 STREAMS s >")
}
