package node_test

import (
	"errors"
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

// distance is the time that bytes take to a distant slave.
const distance = 300 * time.Millisecond

// reaches sets the fault of the path from m to another node.
func (m *member) reaches(other *member, f memnet.Fault) { m.machine.SetFault(other.machine, f) }

// putAsync puts a result, and sends the error of its callback to a channel.
func (m *member) putAsync(o warmlog.PutOptions, results chan<- error) {
	done := func(_ []warmlog.Appended, err error) { results <- err }
	m.PutAsync(m.t.Context(), o, done, &message.Message{Topic: resultTopic})
}

func TestPipelinedCommitsShareTheirWaitForTheSlave(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		const calls = 50
		master, slave := openPair(t, synchronous)
		master.fill("input", calls)
		master.reaches(slave, memnet.Fault{Delay: distance})
		results, began := make(chan error, 2*calls), time.Now()
		for i := range int64(calls) {
			master.putAsync(warmlog.PutOptions{Commit: step(i, i+1), ExpectedEnd: &i}, results)
			master.putAsync(warmlog.PutOptions{Commit: step(i, i+1)}, results)
		}
		for range calls {
			storetest.Must(t, waitfor.Receive(t, "a callback", results))
			if err := waitfor.Receive(t, "a callback", results); !errors.Is(err, warmlog.ErrMoved) {
				t.Fatalf("the repeated commit: %v", err)
			}
		}
		if took := time.Since(began); took < distance || took > 3*distance {
			t.Errorf("the calls have taken %v", took)
		}
		slave.hasDurableOffset(calls)
	})
}

func TestChangeOfTheRoleEndsThePipeline(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, synchronous)
		master.reaches(slave, memnet.Fault{Cut: memnet.Stalled})
		results := make(chan error, 2)
		master.putAsync(warmlog.PutOptions{}, results)
		synced := bubble.Waiting(t, func() error { return master.Sync(t.Context()) })
		storetest.Must(t, master.Replication().Follow(t.Context(), replication.At("")))
		master.putAsync(warmlog.PutOptions{}, results)
		if err := waitfor.Receive(t, "the accepted call", results); !errors.Is(err, replication.ErrNotHeld) {
			t.Errorf("the accepted call: %v", err)
		}
		if _, ok := errors.AsType[*node.NotMasterError](waitfor.Receive(t, "the refusal", results)); !ok {
			t.Error("the later call is not refused for the role")
		}
		if err := waitfor.Receive(t, "Sync", synced); !errors.Is(err, replication.ErrNotHeld) {
			t.Errorf("Sync: %v", err)
		}
	})
}

func TestCloseLetsAHealthySlaveConfirmThePipeline(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, synchronous)
		master.reaches(slave, memnet.Fault{Delay: distance})
		results := make(chan error, 10)
		for range cap(results) {
			master.putAsync(warmlog.PutOptions{}, results)
		}
		master.close()
		for range cap(results) {
			storetest.Must(t, waitfor.Receive(t, "a callback", results))
		}
	})
}

func TestCallbackMayCloseTheNode(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, _ := openPair(t, synchronous)
		closed := make(chan error, 1)
		done := func([]warmlog.Appended, error) { closed <- master.Close() }
		master.PutAsync(t.Context(), warmlog.PutOptions{}, done, &message.Message{Topic: topic})
		if waitfor.Receive(t, "Close", closed) == nil {
			t.Error("Close reports that it has waited for its own caller")
		}
		master.close()
	})
}
