package node_test

import (
	"errors"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// openLaggingPair returns a master whose restarted slave needs about so many seconds to catch up.
func openLaggingPair(t *testing.T, seconds int) (master, slave *member) {
	a, b := openPair(t, elected)
	b.close()
	a.fill("x", 100*seconds)
	a.commit(9)
	a.machine.SetFault(b.machine, memnet.Fault{Rate: 110_000})
	return a, b.open()
}

func TestCloseHandsOverToASlaveThatWasNotReady(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openLaggingPair(t, 2)
		if b.Readiness(t.Context()) == nil {
			t.Error("the slave is ready before it has caught up")
		}
		a.close()
		waitfor.Call(t, "the next master", b.Ready)
		waitfor.Call(t, "its readiness", b.Readiness)
		b.hasOffset(9)
		if err := a.Readiness(t.Context()); !errors.Is(err, warmlog.ErrClosed) {
			t.Errorf("after Close: %v", err)
		}
	})
}

func TestWaitForASuccessorIsPartOfTheLimitOfClose(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, _ := openLaggingPair(t, 12)
		began := time.Now()
		a.close()
		if took := time.Since(began); took.Round(time.Second) != 5*time.Second {
			t.Errorf("Close has taken %v", took)
		}
	})
}
