package tables

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func offsetIs(t *testing.T, c *Consumers, want int64) {
	t.Helper()
	if got, ok := c.Offset("orders", "g", 0); !ok || got != want {
		t.Errorf("offset %d %v, not %d", got, ok, want)
	}
}

// exchange lets brokers merge each other's tables until nothing changes.
func exchange(all ...*Consumers) {
	for range all {
		for _, from := range all {
			for _, to := range all {
				to.Merge(from.Offsets())
			}
		}
	}
}

// A master that restarts with an old file gets the progress of its slaves, whatever their clocks are.
func TestMergeAfterRestart(t *testing.T) {
	master, slave := NewConsumers(nil), NewConsumers(nil)
	master.Commit("orders", "g", 0, 1000)
	exchange(master, slave)
	file := master.Offsets()
	slave.Commit("orders", "g", 0, 5000)
	master = NewConsumers(file)
	master.Commit("orders", "g", 0, 1010)
	exchange(master, slave)
	offsetIs(t, master, 5000)

	master.Reset("orders", "g", 0, 10)
	exchange(master, slave)
	offsetIs(t, slave, 10)
	slave.Merge(file)
	offsetIs(t, slave, 10)

	master.DeleteGroup("g")
	exchange(master, slave, NewConsumers(file))
	if got, ok := slave.Offset("orders", "g", 0); ok {
		t.Error("a deleted group is at", got)
	}
	slave.Commit("orders", "other", 0, 1)
	master.DeleteTopic("orders") // it does not know the other group
	exchange(master, slave)
	if got, ok := slave.Offset("orders", "other", 0); ok {
		t.Error("a group of a deleted topic is at", got)
	}
	slave.Commit("orders", "g", 0, 3) // topic and group were created again
	exchange(master, slave)
	offsetIs(t, master, 3)
}

// A reset reaches a running consumer at the broker that it reads from. Until then its commits are ignored everywhere.
func TestResetReachesConsumerAtSlave(t *testing.T) {
	master, slave := NewConsumers(nil), NewConsumers(nil)
	master.Commit("orders", "g", 0, 1000)
	exchange(master, slave)
	master.Reset("orders", "g", 0, 10)
	if moved := slave.Merge(master.Offsets()); !slices.Equal(moved, []string{"g"}) {
		t.Errorf("groups that must return: %q", moved)
	}
	master.Commit("orders", "g", 0, 1001)
	slave.Commit("orders", "g", 0, 1001)
	offsetIs(t, master, 10)
	offsetIs(t, slave, 10)
	for _, offset := range []int64{1001, 1001, 20, 10} { // an answer can be lost
		if to := slave.Resume("orders", "g", 0, offset); to != 10 {
			t.Errorf("the consumer at %d continues at %d", offset, to)
		}
	}
	if to := slave.Resume("orders", "g", 0, 20); to != 20 {
		t.Error("the consumer is sent back again, to", to)
	}
	exchange(master, slave)
	master.Commit("orders", "g", 0, 20)
	offsetIs(t, master, 20)
}

// Epoch 1 ends at offset 120 of the queue. Positions beyond it count records that are lost. A consumer that has had such
// records returns, but not one that has read new ones at another slave.
func TestPositionsOfAbandonedEpoch(t *testing.T) {
	ends := func(_ string, _ int32, epoch int64) (int64, bool) { return 120, epoch == 1 }
	old, master, slave := NewConsumers(nil), NewConsumers(nil), NewConsumers(nil)
	for _, c := range []*Consumers{old, master, slave} {
		c.enterEpoch(1, nil)
		c.Commit("orders", "lost", 0, 110)
		c.Commit("orders", "new", 0, 110)
	}
	old.Commit("orders", "lost", 0, 150)
	file := old.Offsets()
	master.enterEpoch(2, ends)
	slave.enterEpoch(2, ends)
	master.Merge(file)
	if at, _ := master.Offset("orders", "lost", 0); at != 120 {
		t.Error("the old master's progress counts up to", at)
	}
	master.Commit("orders", "lost", 0, 151)
	for range 2 { // clients return some seconds after the answer
		if to := master.Resume("orders", "lost", 0, 151); to != 120 {
			t.Error("the consumer continues at", to)
		}
		master.Commit("orders", "lost", 0, 151)
	}
	if at, _ := master.Offset("orders", "lost", 0); at != 120 {
		t.Error("the consumer has not returned, and its progress is", at)
	}

	slave.Resume("orders", "new", 0, 120)
	exchange(master, slave)
	master.Commit("orders", "new", 0, 155)
	if to := master.Resume("orders", "new", 0, 155); to != 155 {
		t.Error("a consumer that has read new records is sent back to", to)
	}
	old.enterEpoch(2, ends)
	exchange(old, master, slave)
	if at, _ := old.Offset("orders", "new", 0); at != 155 {
		t.Error("the old master is at", at)
	}
}

// plain returns a table like that of a RocketMQ broker, with the time of its last change.
func plain(c *Consumers, changed int64) *Offsets {
	o := c.Offsets()
	o.Rest, o.Version.Timestamp = nil, changed
	return o
}

// A slave sends a RocketMQ master what that has lost or never received. Otherwise it copies the master's table.
func TestMergeOfRocketMQMaster(t *testing.T) {
	master, slave := NewConsumers(nil), NewConsumers(nil)
	merge := func(start int64, want string) {
		t.Helper()
		slave = NewConsumers(slave.Offsets()) // it may restart at any time
		if got := fmt.Sprint(slave.MergeRocketMQMaster(plain(master, 1), start)); got != want {
			t.Errorf("the master lacks %s, not %s", got, want)
		}
	}
	master.Commit("orders", "g", 0, 1000)
	merge(1, "map[]")
	master.Commit("orders", "g", 0, 900) // a client commits a lower offset
	merge(1, "map[]")
	offsetIs(t, slave, 900)

	merge(2, "map[]") // it has restarted, and has all progress
	slave.Commit("orders", "g", 0, 950)
	merge(2, "map[orders@g:map[0:950]]")
	master.Commit("orders", "g", 0, 950)
	slave.Sent("orders@g", 0, 950, 950)
	merge(2, "map[]")

	master = NewConsumers(nil)
	master.Commit("orders", "g", 0, 800)
	merge(3, "map[orders@g:map[0:950]]") // it was killed, and has lost progress
	slave.Sent("orders@g", 0, 950, 850)  // the end of its queue
	offsetIs(t, slave, 850)
	master.Commit("orders", "g", 0, 850)
	merge(3, "map[]")
	master.DeleteGroup("g")
	merge(3, "map[]")
	if at, ok := slave.Offset("orders", "g", 0); ok {
		t.Error("a deleted group is at", at)
	}
}

// A master merges the table of a RocketMQ slave, except for progress before a reset or a deletion.
func TestMergeOfRocketMQSlave(t *testing.T) {
	master, slave := NewConsumers(nil), NewConsumers(nil)
	master.Commit("orders", "g", 0, 1000)
	slave.Commit("orders", "g", 0, 2000)
	master.Merge(plain(slave, 1))
	offsetIs(t, master, 2000)

	master.Reset("orders", "g", 0, 10)
	master.Merge(plain(slave, 1)) // it has not copied the table since
	offsetIs(t, master, 10)
	now := master.Offsets().Version.Timestamp
	slave.Commit("orders", "g", 0, 50)
	master.Merge(plain(slave, now))
	offsetIs(t, master, 50)

	master.DeleteGroup("g")
	master.Merge(plain(slave, now+1000)) // it does not apply deletions
	if at, ok := master.Offset("orders", "g", 0); ok {
		t.Error("a deleted group is at", at)
	}
}

// replica is a broker in a simulation: its log has one queue.
type replica struct {
	*Consumers
	log    []int   // messages, each with a number of its own
	epochs []int64 // where each epoch begins, by its number; -1: this log does not have it
	file   *Offsets
	clock  func() time.Time
}

func (r *replica) setEpoch() {
	r.enterEpoch(int64(len(r.epochs)-1), func(_ string, _ int32, epoch int64) (int64, bool) {
		for _, start := range r.epochs[epoch+1:] {
			if start >= 0 {
				return start, true
			}
		}
		return math.MaxInt64, true
	})
}

// Three brokers commit, reset, delete, are promoted with less of the log than others, restart from old files, and
// exchange their tables in any order. In the end the tables are equal, and no message is skipped that the consumer has
// not had, unless a reset did so.
func TestNoMessageIsSkipped(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		all, clock := make([]*replica, 3), time.UnixMilli(1)
		for i := range all {
			all[i] = &replica{Consumers: NewConsumers(nil), epochs: []int64{0}}
			ahead := time.Duration(i) * 5 * time.Millisecond // clocks differ
			all[i].clock = func() time.Time { return clock.Add(ahead) }
			all[i].now = all[i].clock
			all[i].OffsetOrBegin("orders", "g", 0)
			all[i].file = all[i].Offsets()
		}
		leader, sent, epoch := all[0], 0, 0
		had := map[int]bool{}        // messages that the consumer has had, or that a reset has passed over
		at, seen := int64(0), 0      // where the consumer is, and the latest epoch in which it has read
		follow := func(r *replica) { // up to the end of the leader's log
			r.log = slices.Clone(leader.log)
			r.epochs = slices.Clone(leader.epochs)
			r.setEpoch()
		}
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			clock = clock.Add(time.Duration(rapid.IntRange(0, 1).Draw(t, "ms")) * time.Millisecond)
			r := rapid.SampledFrom(all).Draw(t, "broker")
			// Of a group without progress a broker does not know in which epoch its consumer has read.
			_, known := r.Offset("orders", "g", 0)
			known = known || len(r.epochs)-1 <= seen
			switch rapid.SampledFrom([]string{"send", "send", "follow", "read", "read", "read", "commit", "commit", "begin", "reset", "delete", "promote", "save", "restart", "merge", "merge"}).Draw(t, "action") {
			case "send":
				for range rapid.IntRange(1, 5).Draw(t, "messages") {
					sent++
					leader.log = append(leader.log, sent)
				}
			case "follow":
				follow(r)
			case "read":
				if len(r.epochs)-1 < seen || !known {
					continue // consumers do not return to a broker that is cut off from the others
				}
				seen = len(r.epochs) - 1
				if to := r.Resume("orders", "g", 0, at); to != at || at > int64(len(r.log)) {
					at = min(to, int64(len(r.log)))
					continue
				}
				for range rapid.IntRange(0, len(r.log)-int(at)).Draw(t, "read") {
					had[r.log[at]] = true
					at++
				}
			case "commit":
				if known {
					r.Commit("orders", "g", 0, at)
				}
			case "begin": // a new consumer
				if len(r.epochs)-1 >= seen {
					at, _ = r.Offset("orders", "g", 0)
					seen = len(r.epochs) - 1
				}
			case "reset":
				to := rapid.IntRange(0, len(leader.log)).Draw(t, "to")
				for _, message := range leader.log[:to] {
					had[message] = true
				}
				leader.Reset("orders", "g", 0, int64(to))
			case "delete":
				leader.DeleteGroup("g")
				at, seen = 0, len(leader.epochs)-1 // its consumer has ended
			case "promote":
				if len(r.epochs) < len(leader.epochs) {
					continue // only a replica of the current epoch
				}
				epoch++
				for len(r.epochs) < epoch {
					r.epochs = append(r.epochs, -1)
				}
				r.epochs = append(r.epochs, int64(len(r.log)))
				leader = r
				r.setEpoch()
			case "save":
				r.file = r.Offsets()
			case "restart":
				r.Consumers = NewConsumers(r.file)
				r.now = r.clock
				r.setEpoch()
			case "merge":
				r.Merge(rapid.SampledFrom(all).Draw(t, "from").Offsets())
			}
		}
		for _, r := range all {
			follow(r)
		}
		exchange(all[0].Consumers, all[1].Consumers, all[2].Consumers)
		end, known := leader.Offset("orders", "g", 0)
		for _, r := range all {
			if at, ok := r.Offset("orders", "g", 0); at != end || ok != known {
				t.Fatalf("progress is %d %v and %d %v", end, known, at, ok)
			}
		}
		if end > int64(len(leader.log)) {
			t.Fatalf("progress is %d of %d", end, len(leader.log))
		}
		for i, message := range leader.log[:end] {
			if !had[message] {
				t.Fatalf("progress is %d, and the consumer has not had message %d at %d", end, message, i)
			}
		}
	})
}

// Without a reset progress never goes back, in whatever order the tables and old copies of them are merged.
func TestProgressNeverGoesBack(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		all := []*Consumers{NewConsumers(nil), NewConsumers(nil), NewConsumers(nil)}
		var files []*Offsets
		highest := int64(0)
		for range rapid.IntRange(1, 40).Draw(t, "steps") {
			i := rapid.IntRange(0, 2).Draw(t, "broker")
			switch rapid.IntRange(0, 3).Draw(t, "action") {
			case 0:
				at, _ := all[i].Offset("orders", "g", 0)
				at += rapid.Int64Range(0, 20).Draw(t, "more")
				all[i].Commit("orders", "g", 0, at)
				files = append(files, all[i].Offsets())
				highest = max(highest, at)
			case 1:
				all[i].Merge(all[rapid.IntRange(0, 2).Draw(t, "from")].Offsets())
			case 2:
				if len(files) > 0 {
					all[i].Merge(rapid.SampledFrom(files).Draw(t, "file"))
				}
			case 3:
				all[i] = NewConsumers(all[i].Offsets())
			}
		}
		exchange(all...)
		for _, c := range all {
			if at, _ := c.Offset("orders", "g", 0); at != highest {
				t.Fatalf("progress is %d, and was %d", at, highest)
			}
		}
	})
}

// The number of remembered deletions is limited. The latest ones are kept.
func TestDeletionsWithoutEnd(t *testing.T) {
	c := NewConsumers(nil)
	for i := range 2 * maxDeleted {
		group := strconv.Itoa(i)
		c.Commit("Orders", group, 0, 1)
		c.DeleteGroup(group)
	}
	if n := len(c.deleted); n < maxDeleted || n > 2*maxDeleted {
		t.Errorf("%d deletions are remembered", n)
	}
	if _, there := c.deleted[consumer{group: strconv.Itoa(2*maxDeleted - 1)}]; !there {
		t.Error("the last one is forgotten")
	}
}

func TestWithdrawnDeletionMovesNoConsumer(t *testing.T) {
	c := NewConsumers(nil)
	c.Commit("orders", "g", 0, 3)
	c.DeleteTopic("orders")
	c.SetDeletion("orders", "", 0)
	if at := c.Resume("orders", "g", 1, 5); at != 5 {
		t.Error("the consumer is moved to", at)
	}
}

// enterEpoch does what a node does when its visible log reaches a new epoch.
func (c *Consumers) enterEpoch(epoch int64, ends EpochEndFunc) {
	c.NoteNewEpoch()
	c.ShowEpoch(epoch, ends)
}
