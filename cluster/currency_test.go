package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/kv"
	"github.com/warmlog/warmlog/replication"
)

const deadAfter = 5 * time.Second // the default

// tableReads are all ways to read a table. Each returns its first error.
var tableReads = map[string]func(context.Context, *peer, ...kv.Option) error{
	"Get": func(ctx context.Context, p *peer, o ...kv.Option) error {
		_, err := p.table(o...).Get(ctx, "key")
		return err
	},
	"GetIf": func(ctx context.Context, p *peer, o ...kv.Option) error {
		_, err := p.table(o...).GetIf(ctx, "key", kv.Any)
		return err
	},
	"List": func(ctx context.Context, p *peer, o ...kv.Option) error {
		for _, err := range p.table(o...).List(ctx, kv.ListOptions{}) {
			return err
		}
		return nil
	},
	"Watch": func(ctx context.Context, p *peer, o ...kv.Option) error {
		for _, err := range p.table(o...).Watch(ctx, "", kv.PresentState) {
			return err
		}
		return nil
	},
	"Tables": func(ctx context.Context, p *peer, o ...kv.Option) error {
		_, err := kv.Tables(ctx, p.Store(), o...)
		return err
	},
}

// isStale checks that each read waits until its context ends, and then names a reason.
func (p *peer) isStale(reason string) {
	p.t.Helper()
	for name, read := range tableReads {
		ctx, cancel := context.WithTimeout(p.t.Context(), moment/10)
		err := read(ctx, p)
		cancel()
		hasWaited := errors.Is(err, kv.ErrStale) && errors.Is(err, context.DeadlineExceeded)
		if !hasWaited || !strings.Contains(err.Error(), reason) {
			p.t.Errorf("%s at %s returns %v, want a wait with the reason %q", name, p.options.Self, err, reason)
		}
	}
}

// readsAtOnce checks that no read waits.
func (p *peer) readsAtOnce(o ...kv.Option) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), time.Nanosecond)
	defer cancel()
	for name, read := range tableReads {
		if err := read(ctx, p, o...); err != nil && !errors.Is(err, kv.ErrNotFound) {
			p.t.Errorf("%s at %s: %v", name, p.options.Self, err)
		}
	}
}

// groupKind opens node i of a group.
type groupKind func(all peers, i int)

var groupKinds = map[string]groupKind{
	"elected":                func(all peers, i int) { all[i].open() },
	"static":                 func(all peers, i int) { all.openStatic(i, 1, true) },
	"static without Forward": func(all peers, i int) { all.openStatic(i, 1, false) },
}

// openWithKey opens three nodes, and returns them once each has the key. first is the index of their master.
func (open groupKind) openWithKey(t *testing.T) (all peers, first int, old held) {
	all = newPeers(t, 3)
	for i := range all {
		open(all, i)
	}
	master := all.awaitMaster()
	waitfor.Equal(t, "the nodes in sync", 3, func() int { return len(master.Status().Replication.InSync) })
	old = master.set("key", "old")
	for i, p := range all {
		waitfor.Equal(t, "the key", old, func() held { return p.get("key") })
		if p == master {
			first = i
		}
	}
	return all, first, old
}

func (all peers) without(i int) peers { return peers{all[(i+1)%3], all[(i+2)%3]} }

func TestRestartedSlaveAnswersOnlyAfterItHasCaughtUp(t *testing.T) {
	bubble.Each(t, groupKinds, func(t *testing.T, open groupKind) {
		all, first, old := open.openWithKey(t)
		i := (first + 1) % 3
		master, p := all[first], all[i]
		p.close()
		_, err := master.Append(t.Context(), ballast(100<<10))
		must(t, err)
		must(t, master.table().Delete(t.Context(), "key"))
		p.cut(reset, all.without(i)...)
		open(all, i)
		p.isStale("without a master")
		p.readsAtOnce(kv.AllowStale)
		if e, err := p.table(kv.AllowStale).Get(t.Context(), "key"); heldIn(e) != old {
			t.Errorf("a stale read returns %v: %v", e, err)
		}

		p.cut(intact, all.without(i)...)
		master.machine.SetFault(p.machine, slow)
		waitfor.Text(t, "the slave", "follows", func() string { return p.Status().Replication.State })
		p.isStale("has not caught up")
		if got := p.get("key"); got != (held{}) {
			t.Errorf("the deleted key has %v", got)
		}
	})
}

func TestSlaveWithoutAMasterStopsAnsweringButServesMessages(t *testing.T) {
	bubble.Each(t, groupKinds, func(t *testing.T, open groupKind) {
		all, first, old := open.openWithKey(t)
		i := (first + 1) % 3
		p := all[i]
		all[first].send("order", 1)
		time.Sleep(3 * deadAfter) // heartbeats alone keep the nodes current
		all[first].readsAtOnce()
		ctx, cancel := context.WithTimeout(t.Context(), deadAfter+moment)
		defer cancel()
		watched := bubble.Waiting(t, func() (last error) {
			for _, last = range p.table().Watch(ctx, "", old.version) {
			}
			return last
		})
		p.cut(silent, all.without(i)...)
		time.Sleep(deadAfter / 2)
		p.readsAtOnce()
		if err := waitfor.Receive(t, "the end of the watch", watched); !errors.Is(err, kv.ErrStale) {
			t.Errorf("the running watch ends with %v", err)
		}
		p.isStale("without a master")
		if records := p.pull(0, 0); len(records) != 1 {
			t.Errorf("the slave serves %q", records)
		}

		waiting := bubble.Waiting(t, func() error { return tableReads["Get"](t.Context(), p) })
		p.close()
		if err := waitfor.Receive(t, "the read", waiting); !errors.Is(err, warmlog.ErrClosed) {
			t.Errorf("Close ends a read with %v", err)
		}
	})
}

func TestMasterThatIsCutOffStopsAnswering(t *testing.T) {
	bubble.Each(t, groupKinds, func(t *testing.T, open groupKind) {
		all, first, old := open.openWithKey(t)
		all[first].cut(silent, all.without(first)...)
		time.Sleep(deadAfter)
		all[first].isStale("")
		all[first].readsAtOnce(kv.AllowStale)
		all[first].cut(intact, all.without(first)...)
		if got := all[first].get("key"); got != old {
			t.Errorf("the key has %v", got)
		}
	})
}

func TestSlaveThatIsCutOffWithItsMasterStopsAnswering(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := newPeers(t, 3)
		for i := range all {
			all.openStatic(i, 2, true)
		}
		want := all.settled()[0].set("key", "value")
		all[2].cut(silent, all[:2]...)
		time.Sleep(deadAfter * 5 / 4)
		all[0].isStale("may have been replaced")
		all[1].isStale("its master still leads")
		must(t, all[0].LowerAcks(t.Context(), 1))
		all[:2].hold(contents{"key": want})
	})
}

// Frames are as late at a process that was suspended.
func TestLateFramesKeepNoSlaveCurrent(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := openThreeStatic(t)
		for _, delay := range []time.Duration{deadAfter * 3 / 5, deadAfter * 6 / 5} { // in steps, so it stays connected
			all[0].machine.SetFault(all[2].machine, memnet.Fault{Delay: delay})
			time.Sleep(delay + deadAfter/2)
		}
		all[2].isStale("has not caught up")
	})
}

func TestMasterThatNeedsNoSlaveAlwaysAnswers(t *testing.T) {
	bubble.Each(t, map[string]func(*testing.T) *peer{
		"alone": func(t *testing.T) *peer {
			p := newPeers(t, 1)[0].open()
			p.readsAtOnce()
			p.set("key", "value")
			p.close()
			return p.open()
		},
		"NoAcks": func(t *testing.T) *peer {
			all := newPeers(t, 2)
			all.openStatic(0, replication.NoAcks, true)
			all.openStatic(1, replication.NoAcks, true)
			all.settled()[0].set("key", "value")
			all[1].close()
			time.Sleep(2 * deadAfter)
			return all[0]
		},
	}, func(t *testing.T, open func(*testing.T) *peer) {
		p := open(t)
		p.readsAtOnce()
		if got := p.get("key"); got.value != "value" {
			t.Errorf("the key has %v", got)
		}
	})
}

func TestNewGroupAnswersWithoutWaitingForAHeartbeat(t *testing.T) {
	bubble.Each(t, groupKinds, func(t *testing.T, open groupKind) {
		all := newPeers(t, 3)
		for i := range all {
			open(all, i)
		}
		master := all.awaitMaster()
		waitfor.Equal(t, "the nodes in sync", 3, func() int { return len(master.Status().Replication.InSync) })
		time.Sleep(moment)
		for _, p := range all {
			p.readsAtOnce()
		}
	})
}

func TestNewDiskAnswersOnlyAfterItsCopy(t *testing.T) {
	bubble.Each(t, groupKinds, func(t *testing.T, open groupKind) {
		all, first, _ := open.openWithKey(t)
		i := (first + 1) % 3
		peers{all[i]}.lose()
		for range 3 {
			_, err := all[first].Append(t.Context(), ballast(200<<10))
			must(t, err)
		}
		want := all[first].set("key", "new")
		all[first].machine.SetFault(all[i].machine, memnet.Fault{Rate: 200 << 10})
		open(all, i)
		all[i].isStale("")
		waitfor.AtLeast(t, "the first block", 1, func() int64 { return all[i].Store().Stats().Written })
		all[i].isStale("has not caught up")
		if got := all[i].get("key"); got != want {
			t.Errorf("the key has %v, want %v", got, want)
		}
	})
}

func TestStaleReadWaitsForNoValueThatASlaveLacks(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := openThreeSmall(t)
		all[0].setMany(50)
		all[2:].lose()
		all[:2].turnOver()
		all[0].machine.SetFault(all[2].machine, memnet.Fault{Rate: 20 << 10})
		fresh := all[2].open()
		waitfor.True(t, "the beginning of the copy", func() bool { return fresh.Store().Stats().Min > 0 })
		ctx, cancel := context.WithTimeout(t.Context(), time.Nanosecond)
		defer cancel()
		for _, name := range []string{"Get", "List", "Tables"} {
			if err := tableReads[name](ctx, fresh, kv.AllowStale); err != nil && !errors.Is(err, kv.ErrNotFound) {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

func TestQuietWatchResumesAtEachNodeAndAtANewDisk(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := openThreeSmall(t)
		all[0].set("key", "quiet")
		missesDelete := all[0].set("gone", "").version
		placed, err := all[0].Put(t.Context(), warmlog.PutOptions{}, all[0].table().DeleteMessage("gone", kv.Any))
		must(t, err)
		all.turnOver()
		all = all.failOver(reset)
		all[2:].lose()
		all[:2].turnOver()
		all[2].open()
		all = all.settled()
		next := all[0].set("key", "next")
		for _, p := range all {
			got := waitfor.Receive(t, "the next change", p.watch(kv.VersionOf(placed[0])))
			if want := fmt.Sprint("key", next, nil); got != want {
				t.Errorf("%s reports %s instead of %s", p.options.Self, got, want)
			}
			got = waitfor.Receive(t, "the error", p.watch(missesDelete))
			if !strings.Contains(got, kv.ErrTooOld.Error()) {
				t.Errorf("%s reports %s to a watcher that has missed a delete", p.options.Self, got)
			}
		}
	})
}
