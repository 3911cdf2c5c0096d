package store_test

import (
	"context"
	"errors"
	"iter"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// groupsAt has the offsets of the groups in one queue.
type groupsAt = map[string]int64

// consuming is a store that trims the consumed messages of the topic "orders". Its retention runs only in check.
type consuming struct {
	*warmlog.Store
	t *testing.T

	mu      sync.Mutex
	offsets map[int32]groupsAt // in each topic
	asked   func()             // runs once, after Readers has taken its result; may be nil
}

func newConsuming(t *testing.T, o warmlog.Options) *consuming {
	c := &consuming{t: t, offsets: map[int32]groupsAt{}}
	o.Retention.TrimConsumed, o.Retention.Readers = []string{"orders"}, c.readers
	o.Events.Expired = func(e warmlog.Expired) {
		if len(e.Unread) > 0 {
			t.Errorf("a loss is reported: %+v", e)
		}
	}
	o.Events.UnreadExpired = func(e warmlog.ExpiredMessages) { t.Errorf("a loss is reported: %+v", e) }
	c.Store = storetest.Create(t, t.TempDir(), o)
	return c
}

func (c *consuming) readers(_ string, id int32) iter.Seq2[string, int64] {
	c.mu.Lock()
	groups, asked := c.offsets[id], c.asked
	c.asked = nil
	c.mu.Unlock()
	if asked != nil {
		asked()
	}
	return maps.All(groups)
}

func (c *consuming) set(id int32, groups groupsAt) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.offsets[id] = groups
}

// check applies retention, and compares the first offsets of the queues.
func (c *consuming) check(want ...int64) {
	c.t.Helper()
	retain(c.t, c.Store)
	for id, first := range want {
		if low, _, err := c.QueueBounds(c.t.Context(), "orders", int32(id)); low != first || err != nil {
			c.t.Fatalf("queue %d begins at %d, want %d: %v", id, low, first, err)
		}
	}
}

func TestConsumedMessagesGoWithTheirSegments(t *testing.T) {
	t.Parallel()
	c := newConsuming(t, trimOptions())
	addKeyed(t, c.Store, "orders", 0, 200)
	addKeyed(t, c.Store, "audit", 0, 5)
	c.check(0)
	if keptBy := c.Stats().KeptBy; keptBy != "orders" {
		t.Errorf("the log is kept by %q", keptBy)
	}
	c.set(0, groupsAt{"billing": 150, "shipping": 3})
	c.check(3)
	c.set(0, groupsAt{"billing": 150, "shipping": 200})
	c.check(150)
	shows(t, c.Store, "orders", 150, 200)
	if begin, _ := c.Bounds(); begin < 3*trimSegment {
		t.Errorf("the log begins at %d", begin)
	}
	c.set(0, groupsAt{"billing": 5, "shipping": 5})
	c.check(150)
	shows(t, c.Store, "audit", 0, 5)
}

func TestSlowestGroupOfEachQueueLimitsItsTrim(t *testing.T) {
	t.Parallel()
	const never = math.MaxInt64
	type row struct {
		first, second groupsAt
		want          []int64
	}
	storetest.Each(t, map[string]row{
		"no group":             {nil, nil, []int64{0, 0}},
		"all is consumed":      {groupsAt{"a": 10}, groupsAt{"a": 10}, []int64{10, 10}},
		"two groups":           {groupsAt{"a": 2, "b": 7}, groupsAt{"a": 9, "b": 4}, []int64{2, 4}},
		"a group of one queue": {groupsAt{"a": 5}, groupsAt{"a": 6, "b": 4}, []int64{0, 4}},
		"one never reads":      {groupsAt{"a": 5, "b": never}, groupsAt{"a": 6, "b": 4}, []int64{5, 4}},
		"none reads":           {groupsAt{"a": never}, groupsAt{"a": 6}, []int64{0, 6}},
		"beyond the end":       {groupsAt{"a": 11}, groupsAt{"a": 6}, []int64{0, 6}},
		"one beyond the end":   {groupsAt{"a": 5, "b": 11}, groupsAt{"a": 6, "b": 7}, []int64{0, 6}},
		"a negative offset":    {groupsAt{"a": 5, "b": -1}, groupsAt{"a": 6, "b": 7}, []int64{0, 6}},
	}, func(t *testing.T, r row) {
		c := newConsuming(t, trimOptions())
		storetest.Append(t, c.Store, "orders", 0, 0, 10)
		storetest.Append(t, c.Store, "orders", 1, 0, 10)
		c.set(0, r.first)
		c.set(1, r.second)
		c.check(r.want...)
	})
}

func TestGroupOfAnUnusedFirstQueueKeepsTheOthers(t *testing.T) {
	t.Parallel()
	c := newConsuming(t, trimOptions())
	storetest.Append(t, c.Store, "orders", 1, 0, 10)
	c.set(0, groupsAt{"late": 0})
	c.set(1, groupsAt{"billing": 10})
	retain(t, c.Store)
	hasBounds(t, c.Store, "orders", 1, 0, 10)
}

func TestOffsetOfADeletedQueueTrimsNoNewMessage(t *testing.T) {
	t.Parallel()
	var c *consuming
	o := trimOptions()
	o.Events.Deleted = func(warmlog.Deletion) { // a producer is faster than the removal of the queue's files
		more := slices.Repeat([]*message.Message{{Topic: "orders"}}, 10)
		if _, err := c.Put(t.Context(), warmlog.PutOptions{}, more...); err != nil {
			t.Error(err)
		}
	}
	c = newConsuming(t, o)
	storetest.Append(t, c.Store, "orders", 0, 0, 10)
	c.set(0, groupsAt{"billing": 8})
	c.asked = func() {
		c.set(0, nil)
		if err := errors.Join(c.DeleteTopic(t.Context(), "orders"), c.Dispatch(t.Context())); err != nil {
			t.Error(err)
		}
	}
	c.check(0)
	c.set(0, groupsAt{"billing": 2})
	c.check(2)
}

func TestSetRetentionTurnsTrimConsumedOnAndOff(t *testing.T) {
	t.Parallel()
	c := newConsuming(t, retainingEvery(time.Hour))
	storetest.Append(t, c.Store, "orders", 0, 0, 10)
	c.set(0, groupsAt{"billing": 4})
	c.asked = func() { // a check that is under way
		if err := c.SetRetention(warmlog.Retention{Interval: time.Hour}); err != nil {
			t.Error(err)
		}
	}
	c.check(0)

	topics := []string{"orders", "absent", "orders"}
	must(t, c.SetRetention(warmlog.Retention{TrimConsumed: topics, Interval: time.Millisecond}))
	clear(topics)
	clear(c.Retention().TrimConsumed)
	c.set(0, groupsAt{"billing": 6})
	waitfor.Equal(t, "a trim in the background", 6, func() int64 {
		low, _, _ := c.QueueBounds(t.Context(), "orders", 0)
		return low
	})
}

func TestTrimConsumedRefusesInvalidTopics(t *testing.T) {
	t.Parallel()
	s := storetest.Create(t, t.TempDir(), trimOptions())
	for _, topic := range []string{"", "a/b", warmlog.JournalTopic, message.ScheduleTopic} {
		limits := warmlog.Retention{TrimConsumed: []string{"orders", topic}}
		_, atOpen := warmlog.Open(t.TempDir(), warmlog.Options{Retention: limits})
		for _, err := range []error{atOpen, s.SetRetention(limits)} {
			if err == nil || !strings.Contains(err.Error(), "Retention.TrimConsumed[1]") {
				t.Errorf("topic %q: %v", topic, err)
			}
		}
	}
}

func TestOnlyAMasterTrimsConsumedMessages(t *testing.T) {
	t.Parallel()
	c := newConsuming(t, trimOptions())
	storetest.Append(t, c.Store, "orders", 0, 0, 10)
	must(t, c.SetRole(t.Context(), getmessage.Slave))
	c.set(0, groupsAt{"billing": 4})
	c.check(0)
	must(t, c.SetRole(t.Context(), getmessage.Master))
	c.check(4)
}

// offsetOwner stands for the offsets of a node.
type offsetOwner struct {
	parts.Groups
	isKnown    atomic.Bool
	beforeTrim func([]consumequeue.Named) error
}

func (o *offsetOwner) AreGroupsKnown(context.Context) bool { return o.isKnown.Load() }
func (o *offsetOwner) BeforeExpiry(context.Context) error  { return nil }

func (o *offsetOwner) BeforeTrim(_ context.Context, queues []consumequeue.Named) error {
	return o.beforeTrim(queues)
}

func TestTrimOfConsumedMessagesWaitsForTheOwnerOfTheOffsets(t *testing.T) {
	t.Parallel()
	o, failure := trimOptions(), errors.New("the offsets cannot be saved")
	owner := &offsetOwner{beforeTrim: func([]consumequeue.Named) error { return failure }}
	parts.SetupOf(&o).Groups = owner
	c := newConsuming(t, o)
	storetest.Append(t, c.Store, "orders", 0, 0, 10)
	c.set(0, groupsAt{"billing": 4})
	c.check(0)

	owner.isKnown.Store(true)
	if _, err := c.Retain(t.Context()); !errors.Is(err, failure) {
		t.Errorf("Retain: %v", err)
	}
	hasBounds(t, c.Store, "orders", 0, 0, 10)

	var saved []consumequeue.Named
	owner.beforeTrim = func(queues []consumequeue.Named) error {
		saved = append(saved, queues...)
		return nil
	}
	c.check(4)
	c.check(4)
	if !slices.Equal(saved, []consumequeue.Named{{Topic: "orders"}}) {
		t.Errorf("the offsets were saved in %v", saved)
	}
}

func TestConsumedMessagesGoWhileClockAndAgesAreInDoubt(t *testing.T) {
	t.Parallel()
	o, pass := agingOptions(time.Hour, map[string]time.Duration{"orders": time.Hour})
	c := newConsuming(t, o)
	addKeyed(t, c.Store, "orders", 0, 200)
	pass(2 * 365 * 24 * time.Hour)
	c.set(0, groupsAt{"billing": 100})
	parts.Of(c.Store).Retention.DoubtAges(errors.New("the ages may be outdated"))
	c.check(100)
	if begin, _ := c.Bounds(); begin == 0 {
		t.Error("no segment is deleted")
	}
}

func TestCorruptRecordDoesNotStopTheTrimOfConsumedMessages(t *testing.T) {
	t.Parallel()
	c := newConsuming(t, trimOptions())
	all := addKeyed(t, c.Store, "orders", 0, 10)
	must(t, c.Dispatch(t.Context()))
	for _, off := range []int64{3, 9} {
		storetest.FlipInLog(t, c.Dir(), trimSegment, all[off].PhysicalOffset+4) // the magic number
	}
	for _, next := range []int64{3, 4, 9, 10} {
		c.set(0, groupsAt{"billing": next})
		c.check(next)
	}
}

func TestIdleQueuesOfAConsumedTopicAreNeitherReadNorWritten(t *testing.T) {
	checkIdleQueues(t, 500)
}

func TestTenThousandConsumedQueuesAreTrimmedInOneCheck(t *testing.T) {
	long.Strict(t)
	checkIdleQueues(t, 10_000)
}

// checkIdleQueues trims some queues in one check, and measures the next one.
func checkIdleQueues(t *testing.T, queues int32) {
	o := trimOptions()
	o.SegmentSize = 4 << 20
	c := newConsuming(t, o)
	storetest.AddQueues(t, c.Store, "orders", int(queues))
	storetest.AddQueues(t, c.Store, "orders", int(queues))
	want := make([]int64, queues)
	for id := range queues {
		want[id] = int64(id % 3)
		c.set(id, groupsAt{"billing": want[id]})
	}
	c.check(want...)
	must(t, c.Checkpoint(t.Context()))
	written := c.Stats().Written
	cost := storetest.Cost(t, func() { retain(t, c.Store) })
	if grown := c.Stats().Written - written; cost.Calls > 50 || grown > 0 {
		t.Errorf("a check of %d queues reads %d times, and writes %d bytes", queues, cost.Calls, grown)
	}
}

func TestProgressSparesEachTopicWhileTheGroupsOfANodeAreUnknown(t *testing.T) {
	t.Parallel()
	const jobs = 400
	o, owner := trimOptions(), &offsetOwner{beforeTrim: func([]consumequeue.Named) error { return nil }}
	parts.SetupOf(&o).Groups = owner
	s := storetest.Create(t, t.TempDir(), o)
	addKeyed(t, s, "audit", 0, 1)
	addKeyed(t, s, "jobs", 0, jobs)
	must(t, s.SetRetention(warmlog.Retention{MaxBytes: s.Stats().Written}))
	for below := range int64(jobs) {
		must(t, s.Trim(t.Context(), "jobs", 0, below+1))
	}
	retain(t, s)
	hasBounds(t, s, "audit", 0, 0, 1)
	owner.isKnown.Store(true)
	retain(t, s)
	hasBounds(t, s, "audit", 0, 1, 1)
}
