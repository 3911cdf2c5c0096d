package node_test

import (
	"context"
	"errors"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// openWithoutItsSlave opens a master that needs one slave, and waits until it has its role.
func openWithoutItsSlave(t *testing.T) *member {
	master := newMember(t, "a", synchronous)
	waitfor.Call(t, "the role of the master", master.open().Replication().Ready)
	return master
}

func TestReadyWaitsUntilAppendsSucceed(t *testing.T) {
	bubble.Each(t, map[string]func(*member){
		"a slave connects": func(m *member) { m.newSlave("b").open() },
		"no slave needed":  func(m *member) { storetest.Must(m.t, m.SetAcks(m.t.Context(), 0)) },
	}, func(t *testing.T, admit func(*member)) {
		master := openWithoutItsSlave(t)
		ctx, cancel := context.WithTimeout(t.Context(), 2*ackTimeout)
		defer cancel()
		if err := master.Ready(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("Ready without the slave: %v", err)
		}
		admit(master)
		waitfor.Call(t, "a ready master", master.Ready)
		_, err := master.Append(t.Context(), &message.Message{Topic: topic})
		storetest.Must(t, err)
	})
}

func TestCloseEndsTheWaitForSlaves(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master := openWithoutItsSlave(t)
		ready := bubble.Waiting(t, func() error { return master.Ready(t.Context()) })
		master.close()
		if err := waitfor.Receive(t, "the result of Ready", ready); !errors.Is(err, warmlog.ErrClosed) {
			t.Error(err)
		}
	})
}
