package node_test

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
)

// appendErrors returns the errors of all kinds of appends.
func (m *member) appendErrors() map[string]error {
	one := &message.Message{Topic: topic, Body: []byte("x")}
	_, appendErr := m.Append(m.t.Context(), one)
	_, allErr := m.Put(m.t.Context(), warmlog.PutOptions{}, one, one)
	async := make(chan error, 1)
	m.PutAsync(m.t.Context(), warmlog.PutOptions{}, func(_ []warmlog.Appended, err error) { async <- err }, one)
	return map[string]error{
		"Append": appendErr, "Put": allErr, "PutAsync": waitfor.Receive(m.t, "the callback", async),
	}
}

// namesMaster checks that a slave refuses appends, and names a master.
func (m *member) namesMaster(master node.Member) {
	m.t.Helper()
	for name, err := range m.appendErrors() {
		var notMaster *node.NotMasterError
		if !errors.As(err, &notMaster) || notMaster.Master != master || !errors.Is(err, warmlog.ErrRole) {
			m.t.Errorf("%s: %v, want an error that names %+v", name, err, master)
		}
	}
}

// watch records the events of a node that is not open yet. The result waits until the last one is a state.
func (m *member) watch() (reaches func(node.State)) {
	var mu sync.Mutex
	var states []node.State
	m.options.RoleChanged = func(s node.State) {
		mu.Lock()
		defer mu.Unlock()
		if len(states) > 0 && states[len(states)-1] == s {
			m.t.Errorf("%+v is reported twice", s)
		}
		states = append(states, s)
	}
	return func(want node.State) {
		m.t.Helper()
		waitfor.State(m.t, "the last event", func() ([]node.State, bool) {
			mu.Lock()
			defer mu.Unlock()
			return slices.Clone(states), len(states) > 0 && states[len(states)-1] == want
		})
	}
}

func TestSlaveNamesItsMaster(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		for name, err := range master.appendErrors() {
			if err != nil {
				t.Errorf("%s at the master: %v", name, err)
			}
		}
		slave.namesMaster(node.Member{Name: "a", Address: "a-clients"})
		status := slave.Status()
		if status.Role != node.Slave || !slices.Equal(status.Others, []node.Member{master.self()}) {
			t.Errorf("the status of the slave is %+v", status)
		}
		master.close()
		slave.close()
		slave.open().namesMaster(node.Member{})
	})
}

func TestPromotionSwapsTheRolesAndAnnouncesTheEpoch(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a := newMember(t, "a")
		aReaches := a.watch()
		b := a.open().newSlave("b")
		bReaches := b.watch()
		b.open()
		a.fill("first", 3)
		aReaches(node.State{Role: node.Master, Epoch: 1, Master: a.self()})
		bReaches(node.State{Role: node.Slave, Epoch: 1, Master: a.self()})

		storetest.Must(t, b.Promote(t.Context(), false))
		b.fill("second", 3)
		bReaches(node.State{Role: node.Master, Epoch: 2, Master: b.self()})
		aReaches(node.State{Role: node.Slave, Epoch: 2, Master: b.self()})
		a.namesMaster(b.self())
		c := newConsumer(0, a)
		c.nodes["b-clients"] = b // the table learns this address
		c.readTo(6)
		c.step()
		c.hasReceived(0, 6)
		if !slices.Equal(c.visited, []string{"a", "b"}) {
			t.Errorf("the consumer has visited %v", c.visited)
		}
	})
}

func TestStartingMasterAcceptsNeitherMessagesNorCommits(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		slave.close()
		master.close()
		master.dir = t.TempDir() // an empty log may lack what the replica has
		master.options.Replication.Replicas = []string{slave.options.Replication.Listen}
		reaches := master.watch()
		master.open()
		reaches(node.State{Role: node.Starting, Master: master.self()})
		errs := master.appendErrors()
		errs["Commit"] = master.Commit(topic, group, 0, 0)
		errs["DeleteTopic"] = master.DeleteTopic(t.Context(), topic)
		for name, err := range errs {
			if !errors.Is(err, replication.ErrStarting) {
				t.Errorf("%s: %v", name, err)
			}
		}
		slave.open()
		master.fill("first", 1)
		master.commit(1)
	})
}

func TestPromotedNodeWaitsForSlavesUntilSetAcks(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a := newMember(t, "a", synchronous)
		b := a.open().newSlave("b").open()
		b.follows(a)
		storetest.Must(t, b.Promote(t.Context(), false))
		a.close()
		send := func() error {
			_, err := b.Append(t.Context(), &message.Message{Topic: topic})
			return err
		}
		if err := send(); !errors.Is(err, replication.ErrTooFew) && !errors.Is(err, replication.ErrNotHeld) {
			t.Fatalf("a message without a slave: %v", err)
		}
		storetest.Must(t, b.SetAcks(t.Context(), 0))
		waitfor.Call(t, "the master", b.Ready)
		storetest.Must(t, send())
	})
}

// A slave needs several round trips to follow the new epoch.
func TestAppendsSucceedRightAfterSetAcksBehindASlowPath(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		slave.machine.SetFault(master.machine, memnet.Fault{Delay: 500 * time.Millisecond})
		storetest.Must(t, master.SetAcks(t.Context(), 1))
		_, err := master.Append(t.Context(), &message.Message{Topic: topic})
		storetest.Must(t, err)
	})
}
