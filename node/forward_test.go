package node_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

func forwarding(m *member) { m.options.Forward = true }

func (m *member) appendOne(ctx context.Context) error {
	_, err := m.Append(ctx, &message.Message{Topic: topic})
	return err
}

func (m *member) hasEnd(want int64) {
	m.t.Helper()
	waitfor.Call(m.t, "the barrier", m.Sync)
	if end, err := m.Store().QueueEnd(m.t.Context(), topic, 0); end != want {
		m.t.Errorf("the queue ends at %d instead of %d: %v", end, want, err)
	}
}

func TestForwardedAppendOutlastsTheEndOfAStaticMaster(t *testing.T) {
	bubble.Each(t, map[string]func(master, slave *member){
		"restart": func(master, slave *member) {
			master.open().machine.SetFault(slave.machine, memnet.Fault{})
		},
		"promotion": func(master, slave *member) {
			storetest.Must(slave.t, slave.Promote(slave.t.Context(), true))
			master.machine.SetFault(slave.machine, memnet.Fault{})
			master.returnsTo(slave)
		},
	}, func(t *testing.T, recover func(master, slave *member)) {
		master, slave := newPair(t, synchronous)
		slave.with(forwarding).open().follows(master.open())
		waitfor.Call(t, "the first append", slave.appendOne)
		master.machine.SetFault(slave.machine, memnet.Fault{Cut: memnet.Silent})
		appended := bubble.Waiting(t, func() error { return slave.appendOne(t.Context()) })
		time.Sleep(time.Second)
		master.close()
		master.machine.SetFault(slave.machine, memnet.Fault{Cut: memnet.Reset})
		recover(master, slave)
		storetest.Must(t, waitfor.Receive(t, "the second append", appended))
		slave.hasEnd(2)
	})
}

func TestSlaveWithoutForwardStillNamesItsMaster(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := newPair(t)
		slave.open().follows(master.with(forwarding).open())
		master.isNamedBy("append", slave.appendOne(t.Context()))
	})
}

// A master that lacks its slave refuses appends. They must not hold up the calls that need no slave.
func TestCallsWithoutSlavesPassWaitingAppends(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, synchronous, forwarding)
		waitfor.Call(t, "the first append", master.appendOne)
		slave.close()
		time.Sleep(time.Second)
		appended := bubble.Waiting(t, func() error { return master.appendOne(t.Context()) })
		master.PutAsync(t.Context(), warmlog.PutOptions{}, nil, &message.Message{Topic: topic})

		ctx, stop := context.WithCancel(t.Context())
		err := master.Work(ctx, node.WorkOptions{Topic: topic, Group: group}, func(context.Context, *node.Job) error {
			stop()
			return nil
		})
		if !errors.Is(err, context.Canceled) || len(appended) > 0 {
			t.Fatalf("Work returns %v, and %d appends have", err, len(appended))
		}
		slave.open()
		storetest.Must(t, waitfor.Receive(t, "the second append", appended))
		master.hasEnd(3)
	})
}

func TestCallsNeedTheSecretOfThePort(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := newPair(t, forwarding)
		master.options.Replication.Secret = []byte("sixteen bytes or more") // the network is trusted, too
		slave.open().follows(master.open())
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := slave.appendOne(ctx); err == nil || !strings.Contains(err.Error(), "calls need the secret") {
			t.Errorf("the append returns %v", err)
		}
		slave.close()
		slave.options.Replication.Secret = master.options.Replication.Secret
		waitfor.Call(t, "the append", slave.open().appendOne)
		slave.hasEnd(1)
	})
}

// The promoted slave shows the last message only once another node has confirmed it again.
func TestNewMasterRefusesNoCallForMessagesThatItStillHides(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, synchronous, forwarding)
		appended := bubble.Waiting(t, func() error { return master.appendOne(t.Context()) })
		time.Sleep(bubble.Latency * 3 / 2) // the slave has the record, and will not learn that it is confirmed
		master.machine.SetFault(slave.machine, memnet.Fault{Cut: memnet.Silent})
		storetest.Must(t, waitfor.Receive(t, "the append", appended))
		master.machine.SetFault(slave.machine, memnet.Fault{Cut: memnet.Reset})
		master.close()
		storetest.Must(t, slave.Promote(t.Context(), true))

		trimmed := bubble.Waiting(t, func() error { return slave.Trim(t.Context(), topic, 0, 1) })
		master.machine.SetFault(slave.machine, memnet.Fault{})
		master.returnsTo(slave)
		storetest.Must(t, waitfor.Receive(t, "the trim", trimmed))
	})
}

// A promoted slave would lack the receipts and acknowledgements, and repeat the first job after the second.
func TestOrderedJobsWaitForTheSlaveOfAStaticMaster(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, synchronous)
		master.fill("job", 1)
		slave.close()
		time.Sleep(time.Second)
		ctx, stop := context.WithCancel(t.Context())
		ended := bubble.Waiting(t, func() error {
			o := node.WorkOptions{Topic: topic, Group: group, Ordered: true}
			return master.Work(ctx, o, func(_ context.Context, job *node.Job) error {
				if stop(); job.Attempt != 1 {
					t.Errorf("the attempt is %d", job.Attempt)
				}
				return nil
			})
		})
		if time.Sleep(time.Minute); ctx.Err() != nil {
			t.Error("the job has begun without its slave")
		}
		slave.open()
		_ = waitfor.Receive(t, "the job", ended) // with the error of its context
	})
}
