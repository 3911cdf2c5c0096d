package faults_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// tailConsumer is a consumer at the end of a queue.
type tailConsumer struct {
	store *warmlog.Store
	topic string
	id    int32
	next  int64
	batch getmessage.Batch
}

// poll reads new messages. They must be valid and in order.
func (c *tailConsumer) poll() error {
	err := c.store.Get(context.Background(), &getmessage.Request{Topic: c.topic, QueueID: c.id, Offset: c.next}, &c.batch)
	if err != nil {
		return err
	}
	for i := range c.batch.Records() {
		v := &c.batch.Records()[i]
		if err := storetest.Check(v, c.topic, c.id, c.next); err != nil {
			return err
		}
		if err := v.Check(); err != nil {
			return fmt.Errorf("%s/%d at %d: %w", c.topic, c.id, c.next, err)
		}
		c.next++
	}
	switch {
	case len(c.batch.Corrupt) > 0:
		return fmt.Errorf("%s/%d at %d: corrupt %v", c.topic, c.id, c.next, c.batch.Corrupt)
	case c.batch.NextOffset != c.next && c.batch.Status != getmessage.NoMessageInQueue:
		return fmt.Errorf("%s/%d at %d: %v, next %d", c.topic, c.id, c.next, c.batch.Status, c.batch.NextOffset)
	}
	return nil
}

// A writer appends records in small pieces, with new segments and queue files. Consumers of stores that were
// opened at different times get every message in order.
func TestFollowAWriter(t *testing.T) {
	for _, o := range []storetest.Options{{}, {Premake: true}, {WithCRC: true}} {
		t.Run(fmt.Sprintf("premade %v with crc %v", o.Premake, o.WithCRC), func(t *testing.T) {
			o.SegmentSize, o.QueueFileSize, o.Pieces = 1<<14, 20*50, 61
			const messages, queues = 2000, 3
			s := storetest.New(t, t.TempDir(), o)
			s.Add("orders", 0, 50)
			s.Flush()
			must(t, os.WriteFile(s.Paths.Abort(), nil, 0o644)) // until the writer has finished
			var group sync.WaitGroup
			var put [queues]atomic.Int64
			var finished atomic.Bool
			put[0].Store(1)
			group.Go(func() {
				defer finished.Store(true)
				rng := rand.New(rand.NewPCG(1, 1))
				for n := range messages {
					id := rng.Int32N(queues)
					s.Add("orders", id, rng.IntN(400))
					if n%7 != 0 { // else several records are flushed at once
						s.Flush()
						for id := range put {
							put[id].Store(s.Next("orders", int32(id)))
						}
					}
				}
				s.Flush()
				for id := range put {
					put[id].Store(s.Next("orders", int32(id)))
				}
			})
			for late := range 3 {
				store := storetest.Open(t, s.Dir(), warmlog.Options{})
				for id := range int32(queues) {
					group.Go(func() {
						c := tailConsumer{store: store, topic: "orders", id: id}
						defer c.batch.Release()
						waitfor.Spin(t, "the last message", func() (int64, bool) {
							if finished.Load() && c.next == put[id].Load() {
								return c.next, true
							}
							err := c.poll()
							if err != nil {
								t.Errorf("store %d: %v", late, err)
							}
							return c.next, err != nil
						})
					})
				}
				time.Sleep(20 * time.Millisecond) // so that the next store opens later
			}
			group.Wait()
			s.Close()
			holdsQueues(t, s, queues)
		})
	}
}

func holdsQueues(t *testing.T, s *storetest.Store, queues int32) {
	t.Helper()
	store := storetest.Open(t, s.Dir(), warmlog.Options{})
	for id := range queues {
		if got := storetest.Drain(t, store, "orders", id, 0); int64(len(got.Offsets)) != s.Next("orders", id) {
			t.Errorf("opened again: orders/%d has %d messages, want %d", id, len(got.Offsets), s.Next("orders", id))
		}
	}
}

// A record at the end of the log is visible only when all of its bytes are there, in whichever order they
// arrive.
func TestFollowAHalfWrittenRecord(t *testing.T) {
	long.Slow(t)
	// Each function returns a record of which a part is written, depending on k.
	orders := map[string]func(rec []byte, k int) []byte{
		"from its beginning": func(rec []byte, k int) []byte { return append(slices.Clone(rec[:k]), make([]byte, len(rec)-k)...) },
		"its body's middle last": func(rec []byte, k int) []byte { // all but eight bytes of its body
			if k < 88 || k+8 > 88+20 {
				return nil
			}
			half := slices.Clone(rec)
			clear(half[k : k+8])
			return half
		},
		"its last bytes first": func(rec []byte, k int) []byte {
			half := append(slices.Clone(rec[:k]), make([]byte, len(rec)-k)...)
			last := min(16, len(rec)-k-1)
			copy(half[len(half)-last:], rec[len(rec)-last:])
			return half
		},
	}
	for name, arrive := range orders {
		for _, crc := range []bool{false, true} {
			for _, opened := range []bool{false, true} { // a new store, or one that follows
				t.Run(fmt.Sprintf("%s with crc %v opened now %v", name, crc, opened), func(t *testing.T) {
					t.Parallel()
					s := storetest.New(t, t.TempDir(), storetest.Options{SegmentSize: 1 << 20, WithCRC: crc})
					s.Add("orders", 0, 10)
					s.Flush()
					must(t, os.WriteFile(s.Paths.Abort(), nil, 0o644))
					lockedByAnother(t, s.Paths.Lock()) // as a running broker does
					store := storetest.Open(t, s.Dir(), warmlog.Options{})
					c := tailConsumer{store: store, topic: "orders", next: 1}
					defer func() { c.batch.Release() }()
					size := len(s.Encode(s.Message("orders", 0, 20), 0, 0, 0))
					for k := 1; k < size; k++ {
						at, off := s.Pos(), s.Next("orders", 0)
						rec := s.Encode(s.Message("orders", 0, 20), off, at, s.Time)
						if k >= len(rec) {
							break
						}
						half := arrive(rec, k)
						if half == nil {
							continue
						}
						path, in := s.Segment(at)
						storetest.WriteAt(t, path, in, half)
						if opened {
							store = storetest.Open(t, s.Dir(), warmlog.Options{})
							c.store = store
						}
						seen := c.next
						if err := c.poll(); err != nil || c.next != seen {
							t.Errorf("%d of %d bytes are written, and %d new messages are visible: %v", k, len(rec), c.next-seen, err)
							if c.next == seen {
								return
							}
						}
						s.Add("orders", 0, 20)
						s.Flush()
						c.next = off
						if err := c.poll(); err != nil || c.next != off+1 {
							t.Fatalf("all bytes are written, and %d new messages are visible: %v", c.next-off, err)
						}
						if opened {
							store.Close()
						}
						if t.Failed() {
							return
						}
					}
				})
			}
		}
	}
}

// The writer dies in the middle of a record, and its successor overwrites it. A store that follows sees only the
// new record.
func TestFollowARecordThatIsWrittenOver(t *testing.T) {
	s := storetest.New(t, t.TempDir(), storetest.Options{SegmentSize: 1 << 16})
	s.Add("orders", 0, 10)
	s.Flush()
	store := storetest.Open(t, s.Dir(), warmlog.Options{})
	c := tailConsumer{store: store, topic: "orders", next: 1}
	defer c.batch.Release()
	for n := range 50 {
		path, at := s.Segment(s.Pos())
		lost := s.Encode(storetest.Message("lost", 7, 99, 200+n), 99, s.Pos(), s.Time)
		storetest.WriteAt(t, path, at, lost[:len(lost)/2+n])
		must(t, c.poll())
		s.Add("orders", 0, 100) // shorter, so that a part of the torn record remains after it
		s.Flush()
		must(t, c.poll())
		if c.next != int64(n)+2 {
			t.Fatalf("%d messages, %d were appended", c.next, n+2)
		}
	}
	if got := store.Queues(); len(got) != 1 {
		t.Errorf("queues: %v", got)
	}
}

// The end of a segment and the start of the next one arrive in pieces: half a blank, a blank without a next
// segment, an empty, short or blank segment.
func TestFollowARoll(t *testing.T) {
	t.Parallel()
	for _, left := range []int64{8, 9, 100} {
		t.Run(fmt.Sprint(left), func(t *testing.T) {
			t.Parallel()
			s := storetest.New(t, t.TempDir(), storetest.Options{SegmentSize: 1 << 14})
			s.Add("orders", 0, 10)
			s.Flush()
			store := storetest.Open(t, s.Dir(), warmlog.Options{})
			c := tailConsumer{store: store, topic: "orders"}
			poll := func(when string, want int64) {
				t.Helper()
				// The store lists segment sizes once per second, so that its view can be outdated.
				waitfor.AtLeast(t, "the new messages", want, func() int64 {
					must(t, c.poll())
					return c.next
				})
				for range 3 {
					must(t, c.poll())
				}
				if c.next != want {
					t.Fatalf("%d left, %s: %d messages, want %d", left, when, c.next, want)
				}
			}
			for range 3 {
				s.Leave("orders", 0, left)
				s.Flush()
				poll("full", s.Next("orders", 0))
				path, at := s.Segment(s.Pos())
				blank := make([]byte, framing.BlankSize)
				framing.PutBlank(blank, int32(left))
				for k := range blank {
					storetest.WriteAt(t, path, at, blank[:k])
					poll("half a blank", s.Next("orders", 0))
				}
				s.Blank()
				s.FlushLog()
				poll("a blank", s.Next("orders", 0))
				next, _ := s.Segment(s.Pos())
				must(t, os.WriteFile(next, nil, 0o644))
				poll("a segment of no byte", s.Next("orders", 0))
				must(t, os.Truncate(next, 4096))
				poll("a short segment", s.Next("orders", 0))
				must(t, os.Truncate(next, 1<<14))
				poll("an empty segment", s.Next("orders", 0))
				s.Add("orders", 0, 30)
				s.Flush()
				poll("a record", s.Next("orders", 0))
			}
			c.batch.Release()
		})
	}
}

// The writer's dispatch is behind. The store returns messages from the log, and the same ones when the queue
// entries arrive.
func TestFollowAWriterWhoseQueuesAreBehind(t *testing.T) {
	s := storetest.New(t, t.TempDir(), storetest.Options{SegmentSize: 1 << 14, QueueFileSize: 20 * 30})
	s.Add("orders", 0, 10)
	s.Flush()
	store := storetest.Open(t, s.Dir(), warmlog.Options{})
	c := tailConsumer{store: store, topic: "orders"}
	defer c.batch.Release()
	for n := range 200 {
		s.Add("orders", 0, 100)
		if n%2 == 0 {
			s.Add("new topic", int32(n), 10)
		}
		s.FlushLog()
		for polls := 0; c.next < s.Next("orders", 0); polls++ {
			if must(t, c.poll()); polls > 3 { // one more at the end of a segment
				t.Fatalf("message %d is in the log, but not visible", c.next)
			}
		}
		if n%20 == 19 {
			s.Flush()
		}
	}
	s.Flush()
	storetest.Holds(t, store, s.All)
}

// Retention deletes segments that the store has not read yet. The store continues with the first remaining
// message.
func TestFollowBehindRetention(t *testing.T) {
	t.Parallel()
	for _, burst := range []int{1, 10, 3000} { // messages between two polls
		t.Run(fmt.Sprint(burst), func(t *testing.T) {
			t.Parallel()
			s := storetest.New(t, t.TempDir(), storetest.Options{SegmentSize: 1 << 14, QueueFileSize: 20 * 100})
			s.Add("orders", 0, 10)
			s.Flush()
			store := storetest.Open(t, s.Dir(), warmlog.Options{})
			c := tailConsumer{store: store, topic: "orders"}
			defer c.batch.Release()
			must(t, c.poll())
			// All segments with unread messages are deleted.
			for range burst {
				s.Add("orders", 0, 100)
			}
			for n := s.Pos() / (1 << 14); s.Pos()/(1<<14) == n; {
				s.Add("orders", 0, 100)
			}
			s.Flush()
			begin := s.Pos() - s.Pos()%(1<<14)
			dropHead(t, s, begin)
			time.Sleep(1100 * time.Millisecond) // the store lists the directory once per second
			low := s.Next("orders", 0) - 1      // the first record of the last segment
			for n := range int64(20) {
				want := s.Next("orders", 0)
				var b getmessage.Batch
				for at, pulls := c.next, 0; ; pulls++ {
					must(t, store.Get(context.Background(), &getmessage.Request{Topic: "orders", Offset: at}, &b))
					if len(b.Records()) > 0 {
						for i := range b.Records() {
							must(t, storetest.Check(&b.Records()[i], "orders", 0, b.Records()[0].QueueOffset()+int64(i)))
						}
						if first := b.Records()[0].QueueOffset(); first != at || first < low {
							t.Fatalf("pull at %d returned %d; the first remaining message is %d", at, first, low)
						}
					}
					if b.NextOffset == want {
						c.next = want
						break
					}
					if b.NextOffset == at || pulls > 10 {
						t.Fatalf("message %d after the deletion is not visible: %v, next %d, queue [%d, %d)", n, b.Status, b.NextOffset, b.MinOffset, b.MaxOffset)
					}
					at = b.NextOffset
				}
				b.Release()
				s.Add("orders", 0, 100)
				s.FlushLog() // the queue entry follows later
			}
		})
	}
}
