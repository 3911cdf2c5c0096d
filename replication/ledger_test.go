package replication_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/message"
)

// ledger records which messages a group has acknowledged, and when.
type ledger struct {
	mu        sync.Mutex
	sent      int
	confirmed []receipt
}

// receipt is the acknowledgement of a message.
type receipt struct {
	key    string // the number of the message
	master string
	time   time.Time
	warmlog.Appended
}

func (l *ledger) nextKey() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sent++
	return strconv.Itoa(l.sent)
}

func (l *ledger) add(r receipt) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.confirmed = append(l.confirmed, r)
}

// receipts returns the acknowledgements so far, the oldest first.
func (l *ledger) receipts() []receipt {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clip(l.confirmed)
}

// forget removes the acknowledgements from the n-th on, whose loss the configuration permits.
func (l *ledger) forget(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.confirmed = slices.Clone(l.confirmed[:n])
}

var errNotServing = errors.New("the machine does not answer")

// send appends a message with a body of a size, and records its acknowledgement.
func (m *machine) send(size int) error {
	store := m.serving.Load()
	if store == nil {
		return errNotServing
	}
	key := m.g.ledger.nextKey()
	body := fmt.Appendf(nil, "%-*s", size, key+" ")
	at, err := store.Append(context.Background(), &message.Message{Topic: "orders", Body: body})
	if err == nil {
		m.g.ledger.add(receipt{key, m.name, time.Now(), at})
	}
	return err
}

// confirm sends until n more messages are acknowledged, by any member.
func (g *group) confirm(n int) {
	g.t.Helper()
	for range n {
		g.await("an acknowledgement", func() bool {
			return slices.ContainsFunc(g.members, func(m *machine) bool { return m.send(10) == nil })
		})
	}
}

// produce gives each member a producer that sends a message of a size in each interval, also while earlier ones wait.
// The producers run until stop is called, or the test ends.
func (g *group) produce(interval time.Duration, size int) (stop func()) {
	ctx, cancel := context.WithCancel(g.t.Context())
	var producers sync.WaitGroup
	producers.Go(func() {
		for ticks := time.Tick(interval); ctx.Err() == nil; <-ticks {
			for _, m := range g.members {
				producers.Go(func() { _ = m.send(size) }) // the ledger has the result
			}
		}
	})
	stop = func() {
		cancel()
		producers.Wait()
	}
	g.t.Cleanup(stop)
	return stop
}

// outage returns the longest time without an acknowledgement, from the beginning of an event until a period after it.
// It is exact to 20 ms.
func (g *group) outage(period time.Duration, event func()) (longest time.Duration) {
	stop := g.produce(20*time.Millisecond, 10)
	last, before := time.Now(), len(g.ledger.receipts())
	event()
	time.Sleep(period)
	end := time.Now()
	stop()
	for _, r := range g.ledger.receipts()[before:] {
		longest, last = max(longest, r.time.Sub(last)), r.time
	}
	return max(longest, end.Sub(last))
}

// lacks returns the acknowledged messages that the log of a running member does not have in their places, whether
// they are visible or not.
func (m *machine) lacks() (missing []receipt) {
	receipts := m.g.ledger.receipts()
	for _, r := range receipts {
		if !m.has(r) {
			missing = append(missing, r)
		}
	}
	return missing
}

func (m *machine) has(r receipt) bool {
	record := make([]byte, r.Size)
	if _, err := parts.Of(m.store).ReadRaw(r.PhysicalOffset, record); err != nil {
		return false
	}
	v, err := message.Decode(record)
	return err == nil && v.QueueOffset() == r.QueueOffset && bytes.HasPrefix(v.Body(), []byte(r.key+" "))
}

// wantConfirmed fails the test unless the member has all acknowledged messages.
func (m *machine) wantConfirmed() {
	m.g.t.Helper()
	if missing := m.lacks(); len(missing) > 0 {
		m.g.t.Fatalf("%s lacks %d acknowledged messages, the first of them %+v", m.name, len(missing), missing[0])
	}
}
