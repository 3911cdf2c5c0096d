package node_test

import (
	"errors"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/node"
)

func TestHandOverGivesTheNextMasterTheLastCommit(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t, elected, synchronous)
		a.fill("x", 9)
		b.follows(a)
		a.commit(1)
		b.hasOffset(1)

		before, _ := a.Replication().Document("offsets/a")
		a.commit(9)
		storetest.Must(t, a.HandOver(t.Context()))
		if sent, _ := a.Replication().Document("offsets/a"); sent.Version == before.Version {
			t.Error("the last commit was not sent")
		}
		waitfor.Call(t, "the next master", b.Ready)
		b.hasOffset(9)
		a.follows(b)
		if role := a.Status().Role; role != node.Slave {
			t.Errorf("the former master is a %s", role)
		}
		a.close()
		if err := a.HandOver(t.Context()); !errors.Is(err, warmlog.ErrClosed) {
			t.Errorf("after Close: %v", err)
		}
	})
}
