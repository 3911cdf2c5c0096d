package replication_test

import (
	"bytes"
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

func randomData(size int) []byte {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(data)
	return data
}

func hasDocument(e *end, d replication.Document) bool {
	got, ok := e.node.Document(d.Name)
	return ok && bytes.Equal(got.Data, d.Data)
}

func awaitDocument(t *testing.T, e *end, d replication.Document) {
	t.Helper()
	waitfor.True(t, "the document "+d.Name, func() bool { return hasDocument(e, d) })
}

// exchanging waits until documents pass in both directions.
func exchanging(t *testing.T, master, slave *end) {
	t.Helper()
	down, up := replication.Document{Name: "down"}, replication.Document{Name: "up"}
	must(t, errors.Join(master.node.ShareDocument(down), slave.node.ShareDocument(up)))
	awaitDocument(t, slave, down)
	awaitDocument(t, master, up)
}

func TestDocumentLargerThanAFrameReachesAllNodes(t *testing.T) {
	dir := t.TempDir()
	master := start(t, dir, masterOptions(replication.Options{}))
	o := slaveOf(master, "first")
	o.Listen = "127.0.0.1:0"
	first := start(t, t.TempDir(), o)
	second := start(t, t.TempDir(), slaveOf(master, "second"))
	large := replication.Document{Name: "table", Data: randomData(17<<20 + 1)}
	if !first.node.SetDocument(large) {
		t.Fatal("the document is refused")
	}
	awaitDocument(t, second, large)

	master.stop()
	master = start(t, dir, masterOptions(replication.Options{Replicas: []string{first.node.Address().String()}}))
	awaitReady(t, master)
	if !hasDocument(master, large) {
		t.Error("a master that has compared its log lacks the document")
	}
}

func TestDocumentThatNoNodeWouldTakeIsRefused(t *testing.T) {
	master := start(t, t.TempDir(), masterOptions(replication.Options{}))
	kept := replication.Document{Name: "table", Version: 1, Data: []byte("kept")}
	must(t, master.node.ShareDocument(kept))
	for what, d := range map[string]replication.Document{
		"size":     {Name: "table", Version: 2, Data: make([]byte, 256<<20)},
		"version":  {Name: "table", Version: math.MaxInt64},
		"negative": {Name: "other", Version: -1},
		"name":     {Name: strings.Repeat("n", 1<<20)},
	} {
		if err := master.node.ShareDocument(d); !errors.Is(err, replication.ErrDocument) || master.node.SetDocument(d) {
			t.Errorf("%s: accepted, or %v", what, err)
		}
	}
	awaitDocument(t, start(t, t.TempDir(), slaveOf(master, "slave")), kept)
}

// The slave sends a large document over a slow link. The acknowledgements of the log and a small document overtake it.
func TestLargeDocumentDoesNotDelayTheRest(t *testing.T) {
	master := start(t, t.TempDir(), masterOptions(replication.Options{Acks: 1, AckTimeout: time.Minute}))
	var slow atomic.Bool
	var forwarded atomic.Int64
	p := newProxy(t, master.node.Address().String(), always(faults{up: func(n int64, b []byte) (int, event) {
		if forwarded.Store(n); slow.Load() {
			time.Sleep(time.Duration(len(b)) * time.Second / (2 << 20))
		}
		return len(b), goOn
	}}))
	slave := start(t, t.TempDir(), replication.Options{Name: "slave", Master: replication.At(p.address())})
	waitfor.Call(t, "the slave", master.node.WaitForSlaves)

	slow.Store(true)
	large := replication.Document{Name: "a large one", Data: make([]byte, 40<<20)}
	must(t, slave.node.ShareDocument(large))
	waitfor.True(t, "the first part", func() bool { return forwarded.Load() > 64<<10 })
	small := replication.Document{Name: "small", Data: []byte("urgent")}
	must(t, slave.node.ShareDocument(small))
	master.fill(0, 1)
	awaitDocument(t, master, small)
	if hasDocument(master, large) {
		t.Error("the message or the small document has waited for the large one")
	}
	slow.Store(false)
	awaitDocument(t, master, large)
}

func TestFlushWaitsForAReceiverThatDoesNotDelayTheLog(t *testing.T) {
	began, proceed := make(chan struct{}), make(chan struct{})
	var handled atomic.Bool
	master := start(t, t.TempDir(), masterOptions(replication.Options{
		Acks: 1, AckTimeout: time.Minute,
		Received: func(d replication.Document) {
			if d.Name == "slow" {
				close(began)
				<-proceed
				handled.Store(true)
			}
		},
	}))
	release := sync.OnceFunc(func() { close(proceed) })
	defer release()
	slave := start(t, t.TempDir(), slaveOf(master, "slave"))
	exchanging(t, master, slave)
	waitfor.Call(t, "the slave", master.node.WaitForSlaves)
	must(t, slave.node.ShareDocument(replication.Document{Name: "slow"}))
	waitfor.Receive(t, "the call of Received", began)
	master.fill(0, 10)

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if err := slave.node.FlushDocuments(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("before Received has returned: %v", err)
	}
	release()
	waitfor.Call(t, "the flush", slave.node.FlushDocuments)
	if !handled.Load() {
		t.Error("the flush has ended before Received")
	}
}

func TestFlushEndsWithTheConnection(t *testing.T) {
	master := start(t, t.TempDir(), masterOptions(replication.Options{}))
	var silent atomic.Bool
	p := newProxy(t, master.node.Address().String(), always(faults{down: func(_ int64, b []byte) (int, event) {
		if silent.Load() {
			return 0, stall
		}
		return len(b), goOn
	}}))
	slave := start(t, t.TempDir(), replication.Options{Name: "slave", Master: replication.At(p.address())})
	exchanging(t, master, slave)
	silent.Store(true)
	must(t, master.node.ShareDocument(replication.Document{Name: "lost"}))
	flushed := make(chan error, 1)
	go func() { flushed <- master.node.FlushDocuments(t.Context()) }()
	slave.stop()
	must(t, waitfor.Receive(t, "the flush", flushed))
}
