package replication_test

import (
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// The way in which a master confirms records reaches its slaves, and stays in the saved state.

// The policy tells a slave which records are confirmed, and which of them it may show after a promotion.
func TestNewSlaveSavesTheTermAndPolicyOfItsMaster(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2})
		master, slave := g.members[0], g.members[1]
		slave.stop()
		master.setAcks(1)
		slave.dir = g.t.TempDir()
		slave.start()
		g.converge(master, slave)
		if got, want := slave.savedState(), master.savedState(); got.Term != want.Term || got.Policy != want.Policy {
			t.Errorf("the slave has %+v and %+v, want %+v and %+v", got.Term, got.Policy, want.Term, want.Policy)
		}
	})
}

// The group has got its number of slaves from SetAcks, so the options of the master do not show it.
func TestStoreOfAGroupWithAcksNeverContinuesAlone(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2})
		master := g.members[0]
		master.setAcks(1)
		must(t, master.node.Close())
		refusesAppends(t, master.store, warmlog.ErrRole)

		must(t, master.store.SetRole(t.Context(), getmessage.Master))
		o := master.options
		o.Listen = "no address"
		if node, err := tryStart(t, master.store, o); err == nil {
			must(t, node.Close())
			t.Fatal("the node starts")
		}
		refusesAppends(t, master.store, warmlog.ErrRole)
	})
}

// A leader writes its state before each renewal, to find a disk that hangs.
func TestLeaderProbesItsDiskWithItsState(t *testing.T) {
	bubble(t, func(t *testing.T) {
		leader := startGroup(t, groupOptions{size: 2, ttl: defaultTTL}).members[0]
		time.Sleep(defaultTTL)
		want := leader.savedState()
		must(t, os.Remove(layout.Store(leader.dir).Replication()))
		time.Sleep(defaultTTL)
		if got := leader.savedState(); !reflect.DeepEqual(got, want) || len(got.Epochs) == 0 {
			t.Errorf("the state is %+v, want %+v", got, want)
		}
	})
}

// No sync in the background may be needed: the clock does not reach one.
func TestSlaveSyncsAtOnceForAMasterWithAckFlushed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newGroup(t, groupOptions{size: 2, acks: 1})
		master, slave := g.members[0], g.members[1]
		master.options.AckFlushed = true
		g.startAll()
		for range 3 {
			began := time.Now()
			must(t, master.send(10))
			if ends := parts.Of(slave.store).Ends(); ends.Durable != ends.Written || time.Since(began) > 20*latency {
				t.Fatalf("after %v the slave has synced %d of %d", time.Since(began), ends.Durable, ends.Written)
			}
		}
	})
}
