package crash_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/schedule"
)

// crammed is a store on a small disk of its own, whose topic "orders" is to be trimmed.
type crammed struct {
	*warmlog.Store
	t       *testing.T
	disk    string
	options warmlog.Options
}

func newCrammed(t *testing.T, disk string, o warmlog.Options) *crammed {
	o.NoIndex, o.Retention.Interval = true, time.Hour
	return &crammed{storetest.Create(t, filepath.Join(disk, "store"), o), t, disk, o}
}

func (c *crammed) reopen() {
	must(c.t, c.Close())
	c.Store = storetest.Create(c.t, c.Dir(), c.options)
}

// put appends a message with a body of some bytes to each queue, for a number of rounds.
func (c *crammed) put(queues int32, rounds, bytes int) {
	for range rounds {
		for id := range queues {
			_, err := c.Append(c.t.Context(), &message.Message{Topic: "orders", QueueID: id, Body: make([]byte, bytes)})
			must(c.t, err)
		}
	}
	c.settle()
}

// settle writes all queue entries. A checkpoint in the background would spend the reserve while the disk is being
// filled, and the other program would take that space.
func (c *crammed) settle() {
	must(c.t, c.Dispatch(c.t.Context()))
	must(c.t, c.Checkpoint(c.t.Context()))
}

// produce appends to queue 0 until that fails, and returns the error.
func (c *crammed) produce() (err error) {
	for err == nil {
		_, err = c.Append(c.t.Context(), &message.Message{Topic: "orders", Body: make([]byte, 100)})
	}
	return err
}

// cram lets another program take the free space, and a producer that which the log has allocated.
func (c *crammed) cram() {
	c.t.Helper()
	for range 2 { // a refusal and a checkpoint can free some
		storetest.FillDisk(c.t, c.Store, c.disk)
		c.wantNoSpace(c.produce())
		c.settle()
	}
}

func (c *crammed) wantNoSpace(err error) {
	c.t.Helper()
	if !errors.Is(err, warmlog.ErrNoSpace) {
		c.t.Fatalf("got %v, want ErrNoSpace", err)
	}
}

func (c *crammed) end(id int32) int64 {
	end, err := c.QueueEnd(c.t.Context(), "orders", id)
	must(c.t, err)
	return end
}

func (c *crammed) trim(id int32, below int64) error {
	return c.Trim(c.t.Context(), "orders", id, below)
}

// trimUntilRefused trims one message of queue 0 after the other, and returns the first refusal.
func (c *crammed) trimUntilRefused() (trims int, refusal error) {
	first, _, err := c.QueueBounds(c.t.Context(), "orders", 0)
	must(c.t, err)
	for refusal = c.trim(0, first+1); refusal == nil; refusal = c.trim(0, first+1) {
		first, trims = first+1, trims+1
	}
	return trims, refusal
}

// getsFree checks that retention deletes the oldest segment.
func (c *crammed) getsFree() {
	c.t.Helper()
	if _, err := c.Retain(c.t.Context()); err != nil || c.Stats().Min == 0 {
		c.t.Fatalf("the oldest segment stays: %v, %v", err, c.Stats().Conditions)
	}
}

var advice = regexp.MustCompile(`such as one below (\d+) or more`)

func TestTrimsAfterEachBatchFreeAFullDisk(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	disktest.EachSlow(t, func(t *testing.T, kind disktest.Kind) {
		c := newCrammed(t, kind.New(t, 24), warmlog.Options{SegmentSize: 4 << 20})
		c.put(1, 50_000, 100)
		c.cram()
		var refusal error
		for restarts := range 3 {
			var trims int
			trims, refusal = c.trimUntilRefused()
			c.wantNoSpace(refusal)
			if restarts == 0 && trims < 100 {
				t.Errorf("only %d trims that free nothing have succeeded: %v", trims, refusal)
			}
			c.reopen()
		}
		found := advice.FindStringSubmatch(refusal.Error())
		if found == nil {
			t.Fatalf("no advice in %q", refusal)
		}
		below, err := strconv.ParseInt(found[1], 10, 64)
		must(t, err)
		if below >= c.end(0) {
			t.Errorf("the advice is to trim all %d messages", below)
		}
		must(t, c.trim(0, below))
		c.getsFree()
		waitfor.Success(t, "a trim after the deletion", func() error { return c.trim(0, below+1) })
	})
}

// freeManyQueues trims each queue out of the oldest segment, and then to its end. Trims that free nothing come first,
// and in between.
func freeManyQueues(t *testing.T, queues int32, megabytes, segment int64) {
	c := newCrammed(t, disktest.Tmpfs.New(t, megabytes), warmlog.Options{SegmentSize: segment})
	const recordBytes = 91 + len("orders") + 100
	inOldest := segment/int64(recordBytes)/int64(queues) + 1 // some queues have one less
	c.put(queues, int(2*inOldest+1), 100)
	c.cram()
	c.reopen()
	for _, below := range []func(int32) int64{func(int32) int64 { return inOldest }, c.end} {
		for id := range queues {
			first, _, err := c.QueueBounds(t.Context(), "orders", id)
			must(t, err)
			if err := c.trim(id, first+1); err != nil {
				c.wantNoSpace(err)
			}
			must(t, c.trim(id, below(id)))
		}
		c.reopen()
	}
	c.getsFree()
}

func TestFullDiskHasRoomForATrimOfEachQueue(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	freeManyQueues(t, 1000, 32, 1<<20)
}

func TestFullDiskHasRoomForATrimOfEachOf100000Queues(t *testing.T) {
	long.Full(t)
	freeManyQueues(t, 100_000, 1800, 64<<20)
}

// Each deleted segment gives back less than the trims out of it have taken.
func TestTrimsOfTinyMessagesLeaveRoomToEmptyTheQueues(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	const queues, rounds = 650, 24 // a round is about a segment
	c := newCrammed(t, disktest.Tmpfs.New(t, 24), warmlog.Options{SegmentSize: 64 << 10})
	c.put(queues, rounds, 1)
	c.cram()
	for below := int64(1); below < rounds; below++ {
		for id := range int32(queues) {
			if err := c.trim(id, below); err != nil {
				c.wantNoSpace(err)
			}
		}
		_, err := c.Retain(t.Context())
		must(t, err)
	}
	for id := range int32(queues) {
		must(t, c.trim(id, c.end(id)))
	}
	c.getsFree()
	if n := len(c.Segments()); n > 1 {
		t.Errorf("%d segments are left", n)
	}
}

func TestConcurrentTrimsLeaveTheReserveToOtherQueues(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	const queues, callers = 100, 64
	o := warmlog.Options{SegmentSize: 1 << 20, Durability: warmlog.Flushed} // trims are visible only after a sync
	c := newCrammed(t, disktest.Ext4.New(t, 16), o)
	for range 3 {
		var batch []*message.Message
		for i := range int32(queues * 40) {
			batch = append(batch, &message.Message{Topic: "orders", QueueID: i % queues, Body: make([]byte, 100)})
		}
		_, err := c.Put(t.Context(), warmlog.PutOptions{}, batch...)
		must(t, err)
	}
	c.cram()
	for id := range int32(queues) {
		var all sync.WaitGroup
		end := c.end(id)
		for i := range int64(callers) { // each takes the queue out of the oldest segment, and half of them empty it
			all.Go(func() {
				if err := c.trim(id, end-i%2*i); err != nil && i%2 == 0 {
					t.Error(err)
				}
			})
		}
		all.Wait()
	}
	c.getsFree()
}

func TestWritesThatFreeNothingLeaveTheHeadroomToTimers(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	seek := func(c *crammed, s *schedule.Scheduler, name string, to int64) error {
		g, err := group.Open(s, name, group.Options{})
		must(c.t, err)
		return g.Seek(c.t.Context(), "orders", 0, to)
	}
	type write func(c *crammed, s *schedule.Scheduler, i int64) error
	storetest.Each(t, map[string]write{
		"trims": func(c *crammed, _ *schedule.Scheduler, i int64) error { return c.trim(0, i) },
		"seeks": func(c *crammed, s *schedule.Scheduler, i int64) error { return seek(c, s, "workers", i) },
		"new groups": func(c *crammed, s *schedule.Scheduler, i int64) error {
			return seek(c, s, fmt.Sprint(i), group.Last)
		},
	}, func(t *testing.T, write write) {
		c := newCrammed(t, disktest.Tmpfs.New(t, 8), warmlog.Options{SegmentSize: 1 << 20})
		s, err := schedule.Open(c.Store, schedule.Options{})
		must(t, err)
		defer s.Close()
		for range 20 {
			_, err := s.At(t.Context(), storetest.Message("later", 0, 0, 10_000), c.Now().Add(time.Hour))
			must(t, err)
		}
		c.put(1, 20_000, 1)
		must(t, seek(c, s, "workers", group.First))
		c.cram()
		for i, refusals := int64(1), 0; i < 8000 && refusals < 100; i++ { // all lie in the oldest segment
			err := write(c, s, i)
			if i == 1 {
				must(t, err)
			} else if err != nil {
				c.wantNoSpace(err)
				refusals++
			}
		}
		must(t, seek(c, s, "workers", group.Last))
		must(t, c.trim(0, c.end(0)))
		c.getsFree()
	})
}

// With that many timers, a store that has space writes a tombstone for any name instead of searching them.
func TestNeedlessTombstonesLeaveTheReserve(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	c := newCrammed(t, disktest.Tmpfs.New(t, 12), warmlog.Options{SegmentSize: 256 << 10})
	s, err := schedule.Open(c.Store, schedule.Options{})
	must(t, err)
	defer s.Close()
	for range 4200 {
		_, err := s.At(t.Context(), &message.Message{Topic: "later"}, c.Now().Add(time.Hour))
		must(t, err)
	}
	c.put(1, 1, 100)
	c.cram()
	for i := 0; err == nil; i++ {
		err = c.DeleteTopic(t.Context(), fmt.Sprint(storetest.LongTopic("a"), i))
	}
	if !errors.Is(err, warmlog.ErrUnknownQueue) {
		t.Errorf("got %v, want ErrUnknownQueue", err)
	}
	must(t, c.DeleteTopic(t.Context(), "later"))
	must(t, c.trim(0, c.end(0)))
	c.getsFree()
}

func TestTrimFreesAMasterAndASlaveThatAreBothFull(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	type row struct {
		acks           int
		isMasterLarger bool
	}
	storetest.Each(t, map[string]row{
		"without a wait": {0, false}, "with a wait": {1, false}, "the slave first": {1, true},
	}, func(t *testing.T, row row) {
		if row.isMasterLarger {
			long.Strict(t)
		}
		const queues = 200
		start := func(megabytes int64, o replication.Options) (*crammed, *replication.Node) {
			options := warmlog.Options{SegmentSize: 1 << 20, Role: getmessage.Slave}
			c := newCrammed(t, disktest.Tmpfs.New(t, megabytes), options)
			n, err := replication.Start(c.Store, o)
			must(t, err)
			t.Cleanup(func() { must(t, n.Close()) })
			return c, n
		}
		size := int64(8)
		if row.isMasterLarger {
			size++
		}
		master, leader := start(size, replication.Options{Name: "a", Listen: testport.Address(t), Acks: row.acks})
		slave, _ := start(8, replication.Options{Name: "b", Master: replication.At(leader.Address().String())})
		must(t, leader.WaitForSlaves(t.Context()))
		master.put(queues, 30, 100)
		if err := master.produce(); !errors.Is(err, replication.ErrNotHeld) { // the slave can be full first
			master.wantNoSpace(err)
		}
		_, _ = master.trimUntilRefused() // by either of them
		for id := range int32(queues) {
			waitfor.Success(t, "a trim to the end", func() error { return master.trim(id, master.end(id)) })
		}
		for _, c := range []*crammed{slave, master} {
			waitfor.True(t, "the deletion of a segment", func() bool {
				_, err := c.Retain(t.Context())
				return err == nil && c.Stats().Min > 0
			})
		}
		waitfor.Success(t, "an append", func() error {
			_, err := master.Append(t.Context(), storetest.Message("orders", 0, 0, 100_000))
			return err
		})
		waitfor.Equal(t, "the end of the slave", master.Stats().Written, func() int64 { return slave.Stats().Written })
	})
}
