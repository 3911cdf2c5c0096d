package replication_test

import (
	"context"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	workers "github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/schedule"
)

// places are those at which the tests change a record. Without its magic number, a rebuild marks its message as lost.
var places = map[string]int64{"body": storetest.InBody, "head": storetest.InMagic}

// connectedPair returns a master and its slave.
func connectedPair(t *testing.T) (master, slave *end) {
	master = start(t, t.TempDir(), masterOptions(replication.Options{}))
	awaitReady(t, master)
	master.fill(0, 1)
	slave = start(t, t.TempDir(), slaveOf(master, "slave"))
	caughtUp(t, slave, master)
	return master, slave
}

func takeByGroup(ctx context.Context, s *warmlog.Store, w storetest.Wanted) error {
	scheduler, err := schedule.Open(s, schedule.Options{})
	if err != nil {
		return err
	}
	defer scheduler.Close()
	g, err := workers.Open(scheduler, "workers", workers.Options{Topics: []string{w.Topic}})
	if err != nil {
		return err
	}
	var b workers.Batch
	defer b.Release()
	if err := g.TakeFrom(ctx, workers.Request{Topic: w.Topic, Start: w.Offset, Max: 1}, &b); err != nil {
		return err
	}
	return storetest.Check(&b.Records()[0], w.Topic, 0, w.Offset)
}

func searchByTime(ctx context.Context, s *warmlog.Store, w storetest.Wanted) error {
	if off, err := s.OffsetByTime(ctx, w.Topic, 0, 0, consumequeue.Lower); off != w.Offset || err != nil {
		return fmt.Errorf("offset %d: %w", off, err)
	}
	return nil
}

func locate(ctx context.Context, s *warmlog.Store, w storetest.Wanted) error {
	_, _, err := s.Locate(ctx, w.Topic, 0, w.Offset)
	return err
}

func TestEveryReaderGetsTheRepairedRecord(t *testing.T) {
	t.Parallel()
	readers := maps.Clone(storetest.Readers)
	readers["group"], readers["OffsetByTime"], readers["Locate"] = takeByGroup, searchByTime, locate
	for name, read := range readers {
		for place, at := range places {
			t.Run(name+", "+place, inBubble(func(t *testing.T) {
				master, slave := connectedPair(t)
				victim := storetest.AppendWanted(t, master.store, "bills", 20, 200)[0]
				caughtUp(t, slave, master)
				for _, e := range []*end{master, slave} {
					if e == slave && name == "group" {
						continue
					}
					storetest.AwaitAged(t, e.store)
					e.flip(victim.Physical+at, 0)
					must(t, read(t.Context(), e.store, victim))
					until(t, e, func(s replication.Status) bool { return s.Counters.Repaired == 1 })
					waitfor.Success(t, "a healthy store", e.store.Health)
				}
			}))
		}
	}
}

func TestWaitingMessagesAreDeliveredAfterTheirRepair(t *testing.T) {
	t.Parallel()
	for place, at := range places {
		t.Run(place, inBubble(func(t *testing.T) {
			master, slave := connectedPair(t)
			levels := schedule.Levels{Delays: []time.Duration{time.Second, 10 * time.Second}}
			scheduler, err := schedule.Open(master.store, schedule.Options{Levels: levels})
			must(t, err)
			defer scheduler.Close()
			due := time.Now().Add(5 * time.Second)
			_, timer, err := scheduler.Append(t.Context(), storetest.Message("timed", 0, 0, 200), due)
			must(t, err)
			m := storetest.Message("delayed", 0, 0, 200)
			m.Properties = append(m.Properties, message.Property{Name: message.PropDelay, Value: "2"})
			scheduler.Delay(m)
			delayed, err := master.store.Append(t.Context(), m)
			must(t, err)
			caughtUp(t, slave, master)
			master.flip(timer.PhysicalOffset+at, 0)
			time.Sleep(7 * time.Second)
			master.flip(delayed.PhysicalOffset+at, 0)
			time.Sleep(7 * time.Second)
			storetest.Whole(t, master.store, "timed", 0, 1)
			storetest.Whole(t, master.store, "delayed", 0, 1)
			must(t, master.store.Health())
			if n := master.node.Status().Counters.Repaired; n != 2 {
				t.Errorf("%d records were repaired", n)
			}
		}))
	}
}

func TestRecordThatVerifyFindsIsRepairedWithoutAReader(t *testing.T) {
	bubble(t, func(t *testing.T) {
		master, _, l := filledMaster(t)
		master.flip(l.inBody(3), 0)
		if _, found := storetest.Verify(t, master.dir); len(found) == 0 {
			t.Fatalf("corruptions: %v", found)
		}
		l.wasRepaired(t, master)
	})
}
