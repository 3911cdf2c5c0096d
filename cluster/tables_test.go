package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/kv"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
)

const (
	tableName    = "sessions"
	smallSegment = 64 << 10
)

// slow delays a log with a large message. Calls have connections of their own, so their answers overtake that log.
var slow = memnet.Fault{Rate: 100 << 10}

// held is an entry without its key. The zero value is that of an absent key.
type held struct {
	value   string
	version kv.Version
}

func heldIn(e kv.Entry) held { return held{string(e.Value), e.Version} }

type contents map[string]held

func ballast(bytes int) *message.Message {
	return &message.Message{Topic: "ballast", Body: make([]byte, bytes)}
}

func (p *peer) table(o ...kv.Option) *kv.Table {
	table, err := kv.Open(p.Store(), tableName, o...)
	must(p.t, err)
	return table
}

func (p *peer) set(key, value string) (h held) {
	p.t.Helper()
	waitfor.Call(p.t, "the set", func(ctx context.Context) (err error) {
		h.version, err = p.table().Set(ctx, key, []byte(value))
		return err
	})
	return held{value, h.version}
}

// setMany sets keys that are numbers to values of 200 bytes.
func (p *peer) setMany(count int) contents {
	p.t.Helper()
	all := contents{}
	for i := range count {
		all[fmt.Sprint(i)] = p.set(fmt.Sprint(i), fmt.Sprintf("%0200d", i))
	}
	return all
}

// get reads a key without Sync.
func (p *peer) get(key string) (h held) {
	p.t.Helper()
	waitfor.Call(p.t, "the value at "+p.options.Self, func(ctx context.Context) error {
		e, err := p.table().Get(ctx, key)
		h = heldIn(e)
		if errors.Is(err, kv.ErrNotFound) {
			return nil
		}
		return err
	})
	return h
}

// list reads the table without Sync.
func (p *peer) list(o kv.ListOptions) contents {
	p.t.Helper()
	all := contents{}
	for e, err := range p.table().List(p.t.Context(), o) {
		must(p.t, err)
		all[e.Key] = heldIn(e)
	}
	return all
}

// hold checks the table at each node, after Sync.
func (all peers) hold(want contents) {
	all[0].t.Helper()
	for _, p := range all {
		waitfor.Call(p.t, "the barrier", p.Sync)
		if got := p.list(kv.ListOptions{}); !maps.Equal(got, want) {
			p.t.Fatalf("%s has %d keys instead of %d:\n%.600s\n%.600s", p.options.Self, len(got), len(want),
				fmt.Sprint(got), fmt.Sprint(want))
		}
	}
}

func wantConflict(t *testing.T, err error, key string, expected, current kv.Version) {
	t.Helper()
	want := kv.ConflictError{Table: tableName, Key: key, Expected: expected, Current: current}
	got, _ := errors.AsType[*kv.ConflictError](err)
	if got == nil || *got != want || !errors.Is(err, warmlog.ErrConflict) {
		t.Fatalf("the error is %v, want %v", err, &want)
	}
}

// openThreeSmall is openThree for nodes that keep two small segments and the current one.
func openThreeSmall(t *testing.T) peers {
	all := newPeers(t, 3)
	for _, p := range all {
		p.options.Node.Store.SegmentSize = smallSegment
		p.options.Node.Store.Retention = warmlog.Retention{MaxBytes: 2 * smallSegment, Interval: time.Second}
	}
	return all.open().settled()
}

// turnOver appends messages at the first node, until retention has deleted the present log at all nodes.
func (all peers) turnOver() {
	t, end := all[0].t, all[0].Store().Stats().Written
	t.Helper()
	waitfor.True(t, "the deletion of the old segments", func() bool {
		_, err := all[0].Append(t.Context(), ballast(smallSegment/5))
		must(t, err)
		time.Sleep(2 * moment) // so that the slaves keep up
		return !slices.ContainsFunc(all, func(p *peer) bool { return p.Store().Stats().Min < end })
	})
}

// awaitMaster returns the node that becomes the master.
func (all peers) awaitMaster() *peer {
	all[0].t.Helper()
	return all[waitfor.State(all[0].t, "the next master", func() (int, bool) {
		i := slices.IndexFunc(all, func(p *peer) bool { return p.Status().Role == node.Master })
		return i, i >= 0
	})]
}

// failOver isolates the first node by a fault until another one is the master, and returns the settled group.
func (all peers) failOver(f memnet.Fault) peers {
	all[0].t.Helper()
	all[0].cut(f, all[1:]...)
	all[1:].awaitMaster().send("new term", 1)
	all[0].cut(intact, all[1:]...)
	waitfor.Call(all[0].t, "the former master", all[0].Sync)
	return all.settled()
}

// handOverTo makes one of three nodes the master, and returns the settled group.
func (all peers) handOverTo(next *peer) peers {
	next.t.Helper()
	if i := slices.Index(all, next); i > 0 {
		rival := all[3-i]
		rival.close()
		waitfor.Success(next.t, "the hand-over", func() error { return all[0].HandOver(next.t.Context()) })
		peers{next}.awaitMaster()
		rival.open()
	}
	return all.settled()
}

func TestEachCallOfATableWorksAtASlave(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all, ctx := openThree(t), t.Context()
		p, table := all[1], all[1].table()
		must(t, table.Drop(ctx)) // before the first change
		first, err := table.SetIf(ctx, "a\xff", nil, kv.Absent)
		must(t, err)
		want := contents{"a\xff": {"", first}, "b": p.set("b", "1"), "c": p.set("c", "2")}
		must(t, table.Delete(ctx, "absent"))
		must(t, table.DeleteIf(ctx, "d", p.set("d", "3").version))
		all.hold(want)

		_, err = table.SetIf(ctx, "a\xff", nil, kv.Absent)
		wantConflict(t, err, "a\xff", kv.Absent, first)
		wantConflict(t, table.DeleteIf(ctx, "d", first), "d", first, kv.Absent)
		_, err = table.GetIf(ctx, "b", first)
		wantConflict(t, err, "b", first, want["b"].version)
		if page := p.list(kv.ListOptions{After: "a\xff", Limit: 1}); !maps.Equal(page, contents{"b": want["b"]}) {
			t.Errorf("the second page is %v", page)
		}
		if tables, err := kv.Tables(ctx, p.Store()); len(tables) != 1 || tables[0].Keys != 3 {
			t.Errorf("the tables are %+v: %v", tables, err)
		}
		must(t, table.Drop(ctx))
		all.hold(contents{})
		all.hold(contents{"b": p.set("b", "again")})
	})
}

func TestLimitOfTheMasterRefusesAForwardedSet(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := newPeers(t, 3)
		for _, p := range all {
			p.options.Node.Store.Tables.MaxKeys = 2
		}
		all = all.open().settled()
		want := all[1].setMany(2)
		for range 2 { // the next master has to count the keys itself
			_, err := all[1].table().Set(t.Context(), "more", nil)
			if !errors.Is(err, kv.ErrFull) || errors.Is(err, node.ErrUnknownOutcome) {
				t.Fatalf("a third key gives %v", err)
			}
			all = all.failOver(reset)
		}
		must(t, all[1].table().Delete(t.Context(), "0"))
		all.hold(contents{"1": want["1"], "more": all[1].set("more", "fits")})
	})
}

// ownCalls concern a key that the master has just set. Each returns what its node must read next.
var ownCalls = map[string]func(p *peer, present held) held{
	"Set": func(p *peer, _ held) held { return p.set("key", "own") },
	"Delete": func(p *peer, _ held) held {
		must(p.t, p.table().Delete(p.t.Context(), "key"))
		return held{}
	},
	"Drop": func(p *peer, _ held) held {
		must(p.t, p.table().Drop(p.t.Context()))
		return held{}
	},
	"Put": func(p *peer, present held) held {
		change := p.table().SetMessage("key", []byte("own"), present.version)
		placed, err := p.Put(p.t.Context(), warmlog.PutOptions{}, text("event"), change)
		must(p.t, err)
		return held{"own", kv.VersionOf(placed[1])}
	},
	"PutAsync": func(p *peer, present held) held {
		done := make(chan held, 1)
		p.PutAsync(p.t.Context(), warmlog.PutOptions{}, func(placed []warmlog.Appended, err error) {
			defer close(done)
			if err != nil {
				p.t.Error(err)
				return
			}
			done <- held{"own", kv.VersionOf(placed[0])}
		}, p.table().SetMessage("key", []byte("own"), present.version))
		return waitfor.Receive(p.t, "the callback", done)
	},
	"conflict": func(p *peer, present held) held {
		_, err := p.table().SetIf(p.t.Context(), "key", nil, kv.Absent)
		wantConflict(p.t, err, "key", kv.Absent, present.version)
		return present
	},
	"Sync": func(p *peer, present held) held {
		waitfor.Call(p.t, "the barrier", p.Sync)
		return present
	},
}

func TestLaggingSlaveReadsWhatItsCallHasShown(t *testing.T) {
	bubble.Each(t, ownCalls, func(t *testing.T, call func(*peer, held) held) {
		all := openThree(t)
		p := all[2]
		all[0].machine.SetFault(p.machine, slow)
		for name, read := range map[string]func() held{
			"Get":   func() held { return p.get("key") },
			"List":  func() held { return p.list(kv.ListOptions{})["key"] },
			"Watch": func() held { return p.presentState()["key"] },
		} {
			old := all[0].set("key", "old")
			all.hold(contents{"key": old})
			_, err := all[0].Append(t.Context(), ballast(50<<10))
			must(t, err)
			present := all[0].set("key", "present")
			if got := read(); got != old {
				t.Fatalf("the slave does not lag: %s returns %v", name, got)
			}
			want := call(p, present)
			if got := read(); got != want {
				t.Errorf("%s returns %v, want %v", name, got, want)
			}
		}
	})
}

// presentState returns the values with which a watch begins.
func (p *peer) presentState() contents {
	all := contents{}
	for e, err := range p.table().Watch(p.t.Context(), "", kv.PresentState) {
		must(p.t, err)
		if e.Kind == kv.CaughtUp {
			break
		}
		all[e.Key] = heldIn(e.Entry)
	}
	return all
}

// compareAndSet is a [callCase]. A second attempt that took effect would conflict with the first one.
func compareAndSet(t *testing.T, p *peer) (func(context.Context) error, func()) {
	old, next := p.set("key", "old"), held{value: "new"}
	return func(ctx context.Context) (err error) {
			next.version, err = p.table().SetIf(ctx, "key", []byte(next.value), old.version)
			return err
		}, func() {
			if got := p.get("key"); got != next {
				t.Errorf("the key has %v, want %v", got, next)
			}
			_, err := p.table().SetIf(t.Context(), "key", nil, old.version)
			wantConflict(t, err, "key", old.version, next.version)
		}
}

// putResult stores a value and a result, and commits the two messages of the topic.
func (p *peer) putResult(ctx context.Context, expected kv.Version) ([]warmlog.Appended, error) {
	o := warmlog.PutOptions{Commit: &warmlog.Commit{Topic: topic, Group: "g", From: 0, To: 2}}
	return p.Put(ctx, o, &message.Message{Topic: "results"}, p.table().SetMessage("sum", []byte("2"), expected))
}

// hasResults checks the number of results, and the offset of their group.
func (p *peer) hasResults(count int, committed int64) {
	p.t.Helper()
	results := p.bodies("results")
	if offset, _, err := p.Offset(p.t.Context(), topic, "g", 0); len(results) != count || max(offset, 0) != committed {
		p.t.Errorf("%s has %d results, and the group at %d: %v", p.options.Self, len(results), offset, err)
	}
}

// valueWithResult is a [callCase]. Its change is the first one of the store.
func valueWithResult(t *testing.T, p *peer) (func(context.Context) error, func()) {
	p.send("input", 2)
	var placed []warmlog.Appended
	return func(ctx context.Context) (err error) {
			placed, err = p.putResult(ctx, kv.Absent)
			return err
		}, func() {
			if got := p.get("sum"); got != (held{"2", kv.VersionOf(placed[1])}) {
				t.Errorf("the key has %v, and the places are %+v", got, placed)
			}
			p.hasResults(1, 2)
		}
}

func TestWrongVersionStoresNothingAndMovesNoGroup(t *testing.T) {
	bubble.Each(t, mishaps, func(t *testing.T, m mishap) {
		all := openThree(t)
		p := all[m.caller]
		p.send("input", 2)
		sum := p.set("sum", "0")
		err := m.strike(all, func(ctx context.Context) error {
			_, err := p.putResult(ctx, kv.Absent)
			return err
		}, nil)
		wantConflict(t, err, "sum", kv.Absent, sum.version)
		all.hold(contents{"sum": sum})
		for _, p := range all {
			p.hasResults(0, 0)
		}
		_, err = p.putResult(t.Context(), sum.version)
		must(t, err)
		p.hasResults(1, 2)
	})
}

// setUnconfirmed writes a large message and a value to the log of a master, and returns the entry. The call is that of
// the store, so it is not repeated at the next master.
func (p *peer) setUnconfirmed(key, value string) held {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), moment)
	defer cancel()
	change := p.table().SetMessage(key, []byte(value), kv.Any)
	placed, err := p.Store().Put(ctx, warmlog.PutOptions{}, ballast(200<<10), change)
	if err == nil || len(placed) != 2 {
		p.t.Fatalf("a set without a confirmation has the places %+v: %v", placed, err)
	}
	return held{value, kv.VersionOf(placed[1])}
}

// openThreeStatic is openThree for a group without a lease.
func openThreeStatic(t *testing.T) peers {
	all := newPeers(t, 3)
	for i := range all {
		all.openStatic(i, 1, true)
	}
	return all.settled()
}

// openStatic opens node i of a group without a lease, whose first node is the master.
func (all peers) openStatic(i, acks int, forwards bool) {
	p := all[i]
	o := p.options.Node
	o.Forward, o.ClientAddress = forwards, p.options.Self
	r := &o.Replication
	r.Listen, r.Secret, r.Acks = p.options.Self, p.options.Secret, acks
	if i > 0 {
		r.Master = replication.At(all[0].options.Self)
	}
	r.Replicas = slices.Delete(slices.Clone(p.options.Peers), i, i+1)
	n, err := node.Open(p.t.Context(), p.dir, o)
	must(p.t, err)
	p.t.Cleanup(func() { _ = n.Close() })
	p.Node = n
}

// One slave has a change that the master has never confirmed, and the other one takes long to copy it from there. An
// elected master waits for that copy. A promoted one takes calls during it, and hides the change.
func TestNewMasterComparesVersionsWithInheritedChanges(t *testing.T) {
	groups := map[string]func(*testing.T) peers{"elected": openThree, "promoted": openThreeStatic}
	bubble.Each(t, groups, func(t *testing.T, open func(*testing.T) peers) {
		all := open(t)
		old := all[0].set("key", "old")
		all.hold(contents{"key": old})
		all[1].machine.SetFault(all[0].machine, silent)
		all[0].machine.SetFault(all[2].machine, slow)
		hidden := all[0].setUnconfirmed("key", "hidden")
		all[1].cut(slow, all[2])
		all[0].cut(reset, all[1:]...)
		if hasLease := len(all[1].Replication().Voters()) > 0; !hasLease {
			must(t, all[1].Promote(t.Context(), false))
			waitfor.Call(t, "the slave", all[1].Replication().WaitForSlaves)
			if e, err := all[1].table(kv.AllowStale).Get(t.Context(), "key"); heldIn(e) != old {
				t.Fatalf("the new master does not hide the change: %v, %v", e, err)
			}
			all[1].isStale("it is a new master")
		}
		_, err := all[1].table().SetIf(t.Context(), "key", []byte("late"), old.version)
		wantConflict(t, err, "key", old.version, hidden.version)
		if got := all[1].get("key"); got != hidden {
			t.Errorf("after the conflict, the key has %v", got)
		}
		all[1:].hold(contents{"key": hidden})
	})
}

func TestConflictNamesNoVersionThatAFailOverTakesBack(t *testing.T) {
	bubble.Each(t, map[string]int{"master": 0, "slave": 1}, func(t *testing.T, caller int) {
		all := openThree(t)
		old, next := all[0].set("key", "old"), held{value: "new"}
		all[0].cut(slow, all[1:]...)
		all[0].setUnconfirmed("key", "taken back")
		must(t, mishap{}.strike(all, func(ctx context.Context) (err error) {
			next.version, err = all[caller].table().SetIf(ctx, "key", []byte(next.value), old.version)
			return err
		}, nil))
		all.hold(contents{"key": next})
	})
}

// Only the first master opens the table before the end. It loses its disk, so the others must have kept the values.
func TestQuietTableOutlastsRetentionAtNodesThatNeverOpenIt(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := openThreeSmall(t)
		writer := all[0]
		want := writer.setMany(20)
		must(t, writer.table().Delete(t.Context(), "7"))
		delete(want, "7")
		all.turnOver()
		all = all.failOver(reset)
		peers{writer}.lose()
		writer.open()
		all = all.settled()
		all.awaitVotes()
		all.turnOver()
		all = all.failOver(reset)
		all.turnOver()
		all.close()
		all = all.open().settled()
		all.turnOver()
		all.hold(want)
	})
}

// A key that the slave reported as absent would look like a deleted one.
func TestEmptySlaveGetsAllValuesFromTheEndOfTheLog(t *testing.T) {
	trickle := memnet.Fault{Rate: 20 << 10}
	awaitCopy := func(p, _ *peer) {
		waitfor.True(p.t, "the beginning of the copy", func() bool { return p.Store().Stats().Min > 0 })
	}
	bubble.Each(t, map[string]func(fresh, master *peer){
		"read before the copy": func(_, _ *peer) {},
		"read during the copy": awaitCopy,
		"read after a restart": func(fresh, master *peer) {
			awaitCopy(fresh, master)
			master.machine.SetFault(fresh.machine, reset) // the copy would go on during Close
			fresh.close()
			master.machine.SetFault(fresh.machine, trickle)
			fresh.open()
		},
	}, func(t *testing.T, beforeRead func(fresh, master *peer)) {
		all := openThreeSmall(t)
		want := all[0].setMany(50)
		fresh := all[2]
		all[2:].lose()
		all[:2].turnOver()
		all[0].machine.SetFault(fresh.machine, trickle)
		beforeRead(fresh.open(), all[0])
		if stats := fresh.Store().Stats(); stats.Written > stats.Min+smallSegment/5 {
			t.Fatalf("the slave has already copied the log from %d to %d", stats.Min, stats.Written)
		}
		if got := fresh.get("49"); got != want["49"] {
			t.Errorf("the first read returns %v", got)
		}
		all[0].machine.SetFault(fresh.machine, intact)
		all = all.settled()
		all.awaitVotes()
		all.hold(want)

		all = all.handOverTo(fresh)
		version, err := fresh.table().SetIf(t.Context(), "0", []byte("new"), want["0"].version)
		must(t, err)
		want["0"] = held{"new", version}
		all.turnOver()
		all.hold(want)
	})
}

// watch passes on the changes after a version as text, and the error that ends them.
func (p *peer) watch(after kv.Version) <-chan string {
	events, table := make(chan string, 100), p.table()
	go func() {
		for e, err := range table.Watch(p.t.Context(), "", after) {
			if e.Kind != kv.CaughtUp {
				events <- fmt.Sprint(e.Key, heldIn(e.Entry), err)
			}
		}
	}()
	return events
}

func TestWatchHasNoGapThroughAFailOverAndResumesAtAnotherNode(t *testing.T) {
	bubble.Each(t, mishaps, func(t *testing.T, m mishap) {
		all := openThree(t)
		var want []string
		var versions []kv.Version
		set := func() {
			key := fmt.Sprint(len(want) % 3)
			h := all[m.caller].set(key, fmt.Sprint(len(want)))
			want, versions = append(want, fmt.Sprint(key, h, nil)), append(versions, h.version)
		}
		receive := func(events <-chan string, want []string) {
			t.Helper()
			for _, next := range want {
				if got := waitfor.Receive(t, "the next change", events); got != next {
					t.Fatalf("the watch reports %s instead of %s", got, next)
				}
			}
		}
		set()
		var watches []<-chan string
		for _, p := range all {
			watches = append(watches, p.watch(versions[0]))
		}
		set()
		must(t, m.strike(all, func(context.Context) error {
			set()
			set()
			return nil
		}, nil))
		set()
		for i, p := range all {
			receive(watches[i], want[1:])
			receive(p.watch(versions[i+1]), want[i+2:])
		}
	})
}

func TestCorruptValueIsRepairedFromAnotherNode(t *testing.T) {
	type row struct {
		victim int
		// at is the place of the corruption in the record.
		at       int64
		restarts bool
		// isUnread leaves it to the copies of the master to find the corruption.
		isUnread bool
	}
	const inValue = 200
	bubble.Each(t, map[string]row{
		"master":                   {victim: 0, at: inValue},
		"master, unread":           {victim: 0, at: inValue, isUnread: true},
		"master, restart":          {victim: 0, at: inValue, restarts: true},
		"master, restart, unread":  {victim: 0, at: storetest.InMagic, restarts: true, isUnread: true},
		"slave":                    {victim: 1, at: inValue},
		"slave, restart":           {victim: 1, at: inValue, restarts: true},
		"slave, restart, no magic": {victim: 1, at: storetest.InMagic, restarts: true},
	}, func(t *testing.T, row row) {
		all := openThreeSmall(t)
		all[0].set("1", "replaced")
		want, victim := all[0].setMany(3), all[row.victim]
		all.hold(want)
		if row.restarts {
			victim.close()
		}
		storetest.FlipInLog(t, victim.dir, smallSegment, int64(want["1"].version)-1+row.at)
		if row.restarts {
			victim.open()
			all = all.settled().handOverTo(all[0])
		}
		if !row.isUnread {
			if got := victim.get("1"); got != want["1"] {
				t.Fatalf("the key has %v", got)
			}
			storetest.Sound(t, victim.Store())
		}
		all.turnOver()
		all.hold(want)
	})
}
