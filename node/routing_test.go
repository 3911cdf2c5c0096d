package node_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/allocs"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/node"
)

func TestBacklogIsReadAtTheSlaveAndTheRestAtTheMaster(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		master.fill("old", 3000)
		slave.follows(master)

		c := newConsumer(node.Committed, master, slave)
		c.readTo(3000)
		c.hasReceived(0, 3000)
		if want := []string{"a", "b", "a"}; !slices.Equal(c.visited, want) {
			t.Errorf("the consumer has visited %v, want %v", c.visited, want)
		}
		if want := []node.Reason{node.Backlog, node.CaughtUp, node.AtMaster}; !slices.Equal(c.reasons, want) {
			t.Errorf("the reasons are %v, want %v", c.reasons, want)
		}
		if next := master.pull(0).Next; next.Member != (node.Member{Name: "b", Address: "b-clients"}) {
			t.Errorf("the master names %+v", next)
		}
	})
}

func TestConsumerStaysAtAMasterWithoutAnAbleSlave(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master := newMember(t, "a").open()
		closed, refusing := master.newSlave("b").open(), master.newSlave("c")
		refusing.options.NoSlaveRead = true
		refusing.open()
		master.fill("old", 1000)
		closed.follows(master)
		refusing.follows(master)
		closed.close()
		waitfor.Equal(t, "connected slaves", 1, func() int { return len(master.Replication().Others(nil)) })

		c := newConsumer(0, master, closed, refusing)
		c.readTo(1000)
		if !slices.Equal(c.reasons, []node.Reason{node.AtMaster}) {
			t.Errorf("the reasons are %v", c.reasons)
		}
		back := node.PullResult{NextOffset: 7, From: refusing.self(), Next: master.asNext(node.Unserved)}
		if p := refusing.pull(7); p.PullResult != back || p.offsets != nil {
			t.Errorf("the refusing slave answers %+v", p)
		}
		master.close()
		refusing.losesMaster()
		var notMaster *node.NotMasterError
		if p := refusing.tryPull(t.Context(), node.PullRequest{Topic: topic}); !errors.As(p.err, &notMaster) {
			t.Errorf("the refusing slave without a master answers %+v", p)
		}
	})
}

func TestConsumerPrefersTheSlaveInItsZone(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master := newMember(t, "a").open()
		master.fill("old", 1000)
		for _, zone := range []string{"east", "west"} {
			slave := master.newSlave(zone)
			slave.options.Zone = zone
			slave.open().follows(master)
		}
		for _, zone := range []string{"east", "west"} {
			p := master.tryPull(t.Context(), node.PullRequest{Group: group, Topic: topic, Zone: zone})
			if p.Next.Name != zone {
				t.Errorf("a consumer in the %s is sent to %+v, error %v", zone, p.Next, p.err)
			}
		}
	})
}

func TestAllBacklogsPreferOneSlave(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master := newMember(t, "a").open()
		master.spread(1, 600)
		slaves, fetches := map[string]*member{}, map[string]*pullCounter{}
		for _, name := range []string{"b", "c"} {
			slaves[name], fetches[name] = master.newSlave(name).open(), new(pullCounter)
			slaves[name].Store().Observe(fetches[name])
			slaves[name].supplies(master)
		}
		for len(slaves) > 0 {
			preferred := master.pull(0).Next.Name
			for i := range 16 {
				req := node.PullRequest{Topic: topic, Group: fmt.Sprint(preferred, i)}
				if next := master.tryPull(t.Context(), req).Next.Name; next != preferred {
					t.Errorf("group %s is sent to %s, and another one to %s", req.Group, next, preferred)
				}
				req.Stay = true
				master.tryPull(t.Context(), req)
			}
			for name := range slaves {
				if n := fetches[name].pulls.Load(); (n > 0) != (name == preferred) {
					t.Fatalf("%d fetches from %s, and consumers are sent to %s", n, name, preferred)
				}
			}
			slaves[preferred].close()
			delete(slaves, preferred)
			waitfor.True(t, "its end", func() bool { return len(master.Replication().Others(nil)) == len(slaves) })
		}
	})
}

func TestConsumerFallsBackToTheSlaveAndReturns(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		master.fill("first", 100)
		slave.follows(master)
		c := newConsumer(0, master, slave)
		c.step()
		master.close()
		slave.losesMaster()

		c.readTo(100)
		slave.commit(100)
		master.open().hasOffset(100)
		master.fill("second", 10)
		c.returnsTo("a")
		c.readTo(110)
		c.hasReceived(0, 110)
		want := []string{"a", "b", "a"}
		if !slices.Equal(c.visited, want) || !slices.Contains(c.reasons, node.NoMaster) {
			t.Errorf("the consumer has visited %v, want %v; reasons %v", c.visited, want, c.reasons)
		}
	})
}

// The kernel of a master that hangs still accepts each new connection of its slave.
func TestSlaveReturnsNoConsumerToAMasterThatHangs(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		master.fill("first", 10)
		slave.follows(master)
		master.close()
		slave.losesMaster()
		o := master.options.Replication
		silent, err := o.Network.Listen(o.Listen)
		storetest.Must(t, err)
		defer silent.Close()
		conn, err := silent.Accept()
		storetest.Must(t, err)
		defer conn.Close()
		_, err = conn.Read(make([]byte, 1)) // the greeting
		storetest.Must(t, err)

		if next := slave.pull(0).Next; next != (node.Next{Member: slave.self(), Reason: node.NoMaster}) {
			t.Errorf("the consumer is sent to %+v", next)
		}
		if link := slave.Replication().Status().Master; link.Connected {
			t.Errorf("the slave reports %+v", link)
		}
	})
}

func TestSlaveReturnsAConsumerThatIsAheadOfIt(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		master.fill("first", 10)
		slave.follows(master)
		p := slave.tryPull(t.Context(), node.PullRequest{Group: group, Topic: topic, Offset: 50, Wait: forever})
		storetest.Must(t, p.err)
		want := node.PullResult{NextOffset: 50, From: slave.self(), Next: master.asNext(node.Unserved)}
		if p.PullResult != want {
			t.Errorf("the slave answers %+v, want %+v", p.PullResult, want)
		}
	})
}

func TestHotPullAllocatesNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped by -short")
	}
	master, slave := openPair(t)
	master.fill("old", 1000)
	slave.follows(master)
	var batch getmessage.Batch
	defer batch.Release()
	for name, m := range map[string]*member{"master": master, "slave": slave} {
		for _, offset := range []int64{1, 990} {
			allocations := allocs.PerCall(t, func() {
				_, err := m.Pull(t.Context(), node.PullRequest{Group: group, Topic: topic, Offset: offset}, &batch)
				if err != nil || len(batch.Records()) == 0 {
					t.Fatal(batch.Status, err)
				}
			}).Objects
			if allocations != 0 {
				t.Errorf("a pull at offset %d of the %s allocates %v times", offset, name, allocations)
			}
		}
	}
}
