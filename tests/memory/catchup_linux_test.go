package memory_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/testing/backlog"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/schedule"
)

// sharedLog is small enough to be kept whole, so that the counts do not depend on how the readers are scheduled.
const sharedLog = 12 << 20

// readOnce returns an error unless a store has read its log about once, for ten or more messages a request. That can
// fail on a machine that stalls for seconds.
func readOnce(s *warmlog.Store, log, messages int64) error {
	if c := s.Stats().Cold; c.DeliveredBytes < log/2 || c.ReadBytes > log*13/10 || c.Reads > messages/10 {
		return fmt.Errorf("%d messages in %d bytes: %+v", messages, log, c)
	}
	return nil
}

func TestAllKindsOfReadersShareTheirReads(t *testing.T) {
	l := backlog.Write(t, backlog.Shape{Queues: 4, Body: 1024, Random: true}, sharedLog)
	var messages int64
	for _, n := range l.Ends {
		messages += n
	}
	type replay func(t *testing.T, s *warmlog.Store, r backlog.Reader)
	replays := map[string]replay{"Pull": pullAll, "Follow": followAll, "Messages": iterateAll, "group": leaseAll}
	for name, read := range replays {
		t.Run(name, func(t *testing.T) {
			storetest.Retry(t, func(t *testing.T) (err error) {
				l.Cold(t, func(s *warmlog.Store) {
					for _, r := range l.Readers("g") {
						read(t, s, r)
					}
					err = readOnce(s, l.Bytes, messages)
				})
				return err
			})
		})
	}
}

func pullAll(t *testing.T, s *warmlog.Store, r backlog.Reader) {
	var b getmessage.Batch
	defer b.Release()
	for ; r.Offset < r.End; r.Offset = b.NextOffset {
		must(t, s.Pull(t.Context(), &r.Request, &b))
	}
}

func followAll(t *testing.T, s *warmlog.Store, r backlog.Reader) {
	for item, err := range s.FollowFrom(t.Context(), r.Topic, r.QueueID, warmlog.Position{}) {
		must(t, err)
		if item.Next == r.End {
			return
		}
	}
}

func iterateAll(t *testing.T, s *warmlog.Store, r backlog.Reader) {
	for _, err := range s.Messages(t.Context(), r.Topic, r.QueueID, 0) {
		must(t, err)
	}
}

// leaseAll reads as the broker's pops do.
func leaseAll(t *testing.T, s *warmlog.Store, r backlog.Reader) {
	scheduler, err := schedule.Open(s, schedule.Options{})
	must(t, err)
	defer scheduler.Close()
	g, err := group.Open(scheduler, r.Group, group.Options{AckWait: time.Hour})
	must(t, err)
	var b group.Batch
	defer b.Release()
	for ; r.Offset < r.End; r.Offset += int64(len(b.Leases)) {
		must(t, g.TakeFrom(t.Context(), group.Request{Topic: r.Topic, QueueID: r.QueueID}, &b))
		if len(b.Leases) == 0 {
			t.Fatalf("no lease at %d", r.Offset)
		}
	}
	must(t, g.Delete(t.Context()))
}

// The kernel counts the bytes here, with those of the queues.
func TestGroupsReadTheDiskOnce(t *testing.T) {
	l := backlog.Write(t, backlog.Shape{Queues: 64, Body: 1024}, sharedLog)
	var readers []backlog.Reader
	for _, name := range []string{"a", "b", "c", "d"} {
		readers = append(readers, l.Readers(name)...)
	}
	storetest.Retry(t, func(t *testing.T) (err error) {
		l.Cold(t, func(s *warmlog.Store) {
			r := backlog.Disk{}.Measure(t, os.Getpid(), func() backlog.Result {
				return backlog.Replay(t, s, readers, 1, time.Hour)
			})
			if r.Delivered != 4*l.Bytes || r.Read > l.Bytes*13/10 {
				err = fmt.Errorf("a log of %d bytes: %+v", l.Bytes, r)
			}
		})
		return err
	})
}

func TestHeldBatchesKeepNoSharedMemory(t *testing.T) {
	long.Slow(t)
	const messages, budget = 12_000, 4 << 20
	dir := coldStore(t, messages)
	s := open(t, dir, warmlog.Options{ReadOnly: true, ReadAheadBytes: budget})
	evict(t, dir)
	var held []*getmessage.Batch
	var peak int64
	for off := int64(0); off < messages; off = held[len(held)-1].NextOffset {
		b := new(getmessage.Batch)
		defer b.Release()
		pull(t, s, b, off)
		held = append(held, b)
		peak = max(peak, s.Stats().Cold.Memory)
	}
	if c := s.Stats().Cold; peak == 0 || peak > budget || c.Budget != budget {
		t.Errorf("at most %d bytes: %+v", peak, c)
	}
	waitfor.Equal(t, "the memory of the read-ahead", 0, func() int64 { return s.Stats().Cold.Memory })
	must(t, s.Close())
	off := int64(0)
	for _, b := range held {
		for _, v := range b.Records() {
			must(t, storetest.Check(&v, "t", 0, off))
			off++
		}
	}
}

// Timers are due in another order than that of the log.
func TestDueTimersShareTheirReads(t *testing.T) { storetest.Retry(t, deliverColdTimers) }

func deliverColdTimers(t *testing.T) error {
	const timers = 4000
	var skipped atomic.Int64
	dir, random := t.TempDir(), rand.New(rand.NewPCG(1, 2))
	clock := func() time.Time { return time.Now().Add(time.Duration(skipped.Load())) }
	o := warmlog.Options{SegmentSize: 2 << 20, Clock: clock}
	s := open(t, dir, o)
	scheduler, err := schedule.Open(s, schedule.Options{})
	must(t, err)
	for range timers {
		due := time.Now().Add(time.Hour + time.Duration(random.Int64N(int64(time.Hour))))
		_, err := scheduler.At(t.Context(), storetest.Message("t", 0, 0, 2000), due)
		must(t, err)
	}
	_, log := s.Bounds()
	must(t, scheduler.Close())
	must(t, s.Close())
	evict(t, dir)

	skipped.Store(int64(3 * time.Hour))
	s = open(t, dir, o)
	scheduler, err = schedule.Open(s, schedule.Options{})
	must(t, err)
	defer scheduler.Close()
	waitfor.Equal(t, "delivered timers", timers, func() int64 {
		end, _ := s.QueueEnd(t.Context(), "t", 0) // the queue is unknown at first
		return end
	})
	// The replay of the journal alone reads less than half of the log.
	if c := s.Stats().Cold; c.DeliveredBytes < log {
		return fmt.Errorf("a log of %d bytes: %+v", log, c)
	}
	return readOnce(s, log, timers)
}
