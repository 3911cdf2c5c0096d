package crash_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

const (
	behindSegment = 8 << 10
	behindQueues  = 3
	behindTopic   = "orders"
)

// laggingStore is a store whose dispatch is blocked after some messages: dispatch calls the filter of a long
// poll, which does not return.
type laggingStore struct {
	t          *testing.T
	dir        string
	s          *warmlog.Store
	places     [behindQueues][]warmlog.Appended
	dispatched int64 // physical offset up to which queues and index are on disk

	blocking atomic.Bool
	block    func()
	blocked  chan struct{} // closed when dispatch is blocked
	unblock  chan struct{} // close to unblock dispatch
}

func (b *laggingStore) options(d warmlog.Durability) warmlog.Options {
	return warmlog.Options{SegmentSize: behindSegment, QueueFileSize: 20 * 50, IndexEntries: 60, Durability: d, LockWait: time.Minute}
}

// MatchEntry is called by dispatch for the long poll.
func (b *laggingStore) MatchEntry(int64) bool {
	if b.blocking.Load() {
		b.block()
	}
	return false
}

func (b *laggingStore) MatchRecord(int64, *message.View) bool { return false }

func newLaggingStore(t *testing.T, d warmlog.Durability) *laggingStore {
	b := &laggingStore{t: t, dir: t.TempDir(), blocked: make(chan struct{}), unblock: make(chan struct{})}
	var err error
	b.s, err = warmlog.Open(b.dir, b.options(d))
	must(t, err)
	ctx := context.Background()
	b.block = sync.OnceFunc(func() { close(b.blocked); <-b.unblock })
	b.s.Register(&getmessage.Request{Topic: behindTopic, Filter: b}, time.Time{}, func(getmessage.Woken) {})
	b.append(b.s, 3*behindSegment/2)
	must(t, b.s.Dispatch(ctx))
	must(t, b.s.Checkpoint(ctx))
	state, err := layout.ReadState(layout.Store(b.dir).State())
	must(t, err)
	b.dispatched = state.Dispatched
	b.blocking.Store(true)
	b.append(b.s, 5*behindSegment)
	waitfor.Receive(t, "the blocked dispatcher", b.blocked)
	b.append(b.s, 7*behindSegment-behindSegment/2) // dispatch sees none of these
	if st := b.s.Stats(); st.Dispatched > 6*behindSegment || st.OnDisk.Checkpointed != b.dispatched || b.dispatched == 0 {
		t.Fatalf("dispatch is not blocked: %+v", st)
	}
	return b
}

// append appends to all queues in turn until the log reaches a physical offset.
func (b *laggingStore) append(s *warmlog.Store, end int64) {
	for n := 0; s.Stats().Written < end; n++ {
		id := int32(n) % behindQueues
		off := int64(len(b.places[id]))
		m := storetest.Message(behindTopic, id, off, 60+n%200)
		m.Keys = behindKey(id, off)
		r, err := s.Append(context.Background(), m)
		must(b.t, err)
		if r.QueueOffset != off {
			b.t.Fatalf("queue %d: appended at %d, want %d", id, r.QueueOffset, off)
		}
		b.places[id] = append(b.places[id], r)
	}
}

func behindKey(id int32, off int64) string { return fmt.Sprintf("key%d-%d", id, off) }

// checkFiles checks that the files of a store contain the queue entries and keys of all records below the dispatched
// offset.
func (b *laggingStore) checkFiles(dir string) {
	b.t.Helper()
	paths := layout.Store(dir)
	store := storetest.Open(b.t, dir, warmlog.Options{})
	index := keyindex.New(paths.Index(), nil)
	for id, places := range b.places {
		for off, r := range places {
			if r.PhysicalOffset >= b.dispatched {
				continue
			}
			at := int64(off) * consumequeue.EntrySize
			file := consumequeue.Dir(paths.ConsumeQueue(), behindTopic, int32(id)) + "/" + layout.FileName(at-at%1000)
			e := consumequeue.Decode(storetest.ReadAt(b.t, file, at%1000, consumequeue.EntrySize))
			if e.Offset != r.PhysicalOffset || e.Size != r.Size {
				b.t.Errorf("queue %d at %d has the entry %+v, want %+v", id, off, e, r)
			}
			found, err := index.Find(context.Background(), keyindex.Query{Topic: behindTopic, Key: behindKey(int32(id), int64(off)), LogEnd: b.dispatched}, recordsOf{store})
			if err != nil || !slices.Equal(found.Offsets, []int64{r.PhysicalOffset}) {
				b.t.Errorf("the index has %d/%d at %v, want %d: %v", id, off, found.Offsets, r.PhysicalOffset, err)
			}
		}
	}
}

// recordsOf implements keyindex.Records for an index that is opened without its store.
type recordsOf struct{ *warmlog.Store }

func (r recordsOf) Record(off int64) (message.View, error) {
	for v, err := range r.Records(context.Background(), off) {
		if err != nil || v.PhysicalOffset() != off {
			return message.View{}, errors.Join(err, keyindex.ErrGone)
		}
		return *v, nil
	}
	return message.View{}, keyindex.ErrGone
}

// checkRestart opens a store again. It checks the offset at which recovery begins, and that every record has its
// queue entry and its key. Appends must continue the queues.
func (b *laggingStore) checkRestart(dir string, d warmlog.Durability, from int64) {
	b.t.Helper()
	o := b.options(d)
	total := int64(0)
	o.Events.Progress = func(p warmlog.Progress) {
		if p.Phase == "reading the log" && p.Done == 0 {
			total = p.Total
		}
	}
	s, err := warmlog.Open(dir, o)
	must(b.t, err)
	_, end := s.Bounds()
	if begin := (end+behindSegment-1)/behindSegment*behindSegment - total; from >= 0 && begin != from {
		b.t.Errorf("recovery begins at %d, want %d", begin, from)
	}
	b.append(s, end+1000)
	for id, places := range b.places {
		storetest.Whole(b.t, s, behindTopic, int32(id), int64(len(places)))
		for off, r := range places {
			found, err := s.FindByKey(context.Background(), warmlog.KeyQuery{Topic: behindTopic, Key: behindKey(int32(id), int64(off))})
			if err != nil || !slices.Equal(found.Offsets, []int64{r.PhysicalOffset}) {
				b.t.Errorf("key of %d/%d: %+v, want %d: %v", id, off, found, r.PhysicalOffset, err)
			}
		}
	}
	storetest.Sound(b.t, s)
	must(b.t, s.Close())
	if _, corruption := storetest.Verify(b.t, dir); len(corruption) > 0 {
		b.t.Error(corruption)
	}
}

// A process is killed, or killed during Close, while dispatch is several segments behind. Recovery begins at the
// dispatched offset, and every record gets its queue entry.
func TestRecoveryAfterKillWithDispatchLag(t *testing.T) {
	t.Parallel()
	storetest.Each(t, durabilities, func(t *testing.T, d warmlog.Durability) {
		b := newLaggingStore(t, d)
		killed := storetest.CopyRunning(t, b.dir)
		closed := make(chan error)
		go func() { closed <- b.s.Close() }()
		waitfor.Spin(t, "the start of Close", func() (string, bool) {
			// The message is invalid. ErrClosed comes first once Close has begun.
			_, err := b.s.Append(context.Background(), &message.Message{})
			return fmt.Sprint(err), errors.Is(err, warmlog.ErrClosed)
		})
		closing := storetest.CopyRunning(t, b.dir)
		close(b.unblock)
		must(t, waitfor.Receive(t, "Close", closed))
		places := b.places
		for _, dir := range []string{killed, closing} {
			if _, err := os.Stat(layout.Store(dir).Abort()); err != nil {
				t.Errorf("no abort marker: %v", err)
			}
			b.checkFiles(dir)
			b.places = places // the stores diverge from here
			b.checkRestart(dir, d, b.dispatched)
		}
	})
}

// Close waits for dispatch, so that the next start reads nothing.
func TestCloseCompletesDispatch(t *testing.T) {
	t.Parallel()
	storetest.Each(t, durabilities, func(t *testing.T, d warmlog.Durability) {
		b := newLaggingStore(t, d)
		closed := make(chan error)
		go func() { closed <- b.s.Close() }()
		close(b.unblock)
		must(t, waitfor.Receive(t, "Close", closed))
		if _, err := os.Stat(layout.Store(b.dir).Abort()); !os.IsNotExist(err) {
			t.Errorf("abort marker after Close: %v", err)
		}
		for _, places := range b.places {
			b.dispatched = max(b.dispatched, places[len(places)-1].PhysicalOffset+1)
		}
		b.checkFiles(b.dir)
		b.checkRestart(b.dir, d, -1)
	})
}

// Dispatch fails because a record cannot be read. Close reports the error and leaves the abort marker. When the
// record is readable again, the next start dispatches all records.
func TestFailedDispatchIsRepeatedAfterRestart(t *testing.T) {
	t.Parallel()
	storetest.Each(t, durabilities, func(t *testing.T, d warmlog.Durability) {
		b := newLaggingStore(t, d)
		last := b.places[0][len(b.places[0])-1].PhysicalOffset
		path := layout.Store(b.dir).CommitLog() + "/" + layout.FileName(last-last%behindSegment)
		kept := storetest.ReadAt(t, path, last%behindSegment, 40)
		storetest.WriteAt(t, path, last%behindSegment, make([]byte, 40))
		close(b.unblock)
		for what, err := range map[string]error{
			"wait": b.s.Dispatch(context.Background()), "health": b.s.Health(), "close": b.s.Close(),
		} {
			var d *message.CorruptionError
			if !errors.As(err, &d) || d.File != path || d.Offset != last%behindSegment {
				t.Errorf("%s: %v", what, err)
			}
		}
		if _, err := os.Stat(layout.Store(b.dir).Abort()); err != nil {
			t.Errorf("no abort marker: %v", err)
		}
		storetest.WriteAt(t, path, last%behindSegment, kept)
		b.checkRestart(b.dir, d, b.dispatched)
	})
}
