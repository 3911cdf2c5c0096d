package replication

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
)

// Only a member of the in-sync set can be elected. If a master stopped while its only slave is catching up, the group
// would have no master until that same node is back. So each planned stop begins with beginStop.

const (
	// closeGrace is how long a Close waits for a successor. It leaves a second of the 5 s that package node promises.
	closeGrace = 4 * time.Second
	// connectGrace is how long a slave that runs may take to connect. After its start it must first read the lease.
	connectGrace = 3 * time.Second
	// answerGrace is how long such a slave may take to show that it runs.
	answerGrace = 500 * time.Millisecond
	// successorPoll is the time between two looks for a successor.
	successorPoll = 50 * time.Millisecond
)

// beginStop ends the readiness of the node. An elected master without a successor then waits while a slave is about to
// become one, until ctx ends. It accepts messages while it waits.
//
// Only the first call waits. The tool, the broker and the node each call it, and the outermost one knows how much time
// there is. Later calls return the time that the first one has taken, too.
func (n *Node) beginStop(ctx context.Context) (waited time.Duration) {
	if !n.stopping.Swap(true) && n.o.Lease != nil && n.leading.Load() {
		began := time.Now()
		n.awaitSuccessor(ctx)
		n.stopWait.Store(int64(time.Since(began)))
	}
	return time.Duration(n.stopWait.Load())
}

// beginClose is beginStop for a caller without a limit of its own.
func (n *Node) beginClose() (waited time.Duration) {
	ctx, cancel := context.WithTimeout(n.ctx, closeGrace)
	defer cancel()
	return n.beginStop(ctx)
}

func (n *Node) awaitSuccessor(ctx context.Context) {
	connected := time.Now()
	for isFirst := true; n.driver.step(ctx, nil) == nil && n.driver.view().LacksSuccessor; isFirst = false {
		if slices.ContainsFunc(*n.master.joined.Load(), n.maySucceed) {
			connected = time.Now()
		} else if time.Since(connected) >= connectGrace || !n.hasRunningSlave(ctx) {
			return
		}
		if isFirst {
			n.o.Logger.Info("this master waits for a slave that is catching up, before it stops")
		}
		if !wake.Pause(ctx, successorPoll) {
			n.o.Logger.Warn("no slave has caught up in time: the group may have no master until this node is back")
			return
		}
	}
}

// maySucceed reports whether a slave is connected, sends its heartbeats, and can join the in-sync set.
func (n *Node) maySucceed(p *peer) bool {
	isAlive := !p.gone.Load() && time.Duration(clock()-p.heard.Load()) < n.o.DeadAfter/2
	return isAlive && p.serves != "" && !p.isFull
}

// hasRunningSlave asks the slaves that this master remembers, and reports whether one of them could follow it.
func (n *Node) hasRunningSlave(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, answerGrace)
	defer cancel()
	ours := n.driver.view().report
	var requests sync.WaitGroup
	var found atomic.Bool
	for _, address := range ours.Slaves {
		requests.Go(func() {
			r, err := n.askOnce(ctx, address)
			if err == nil && r.Member.Name != n.o.Name && !r.Leaving && !r.Stuck && !r.Full {
				found.Store(true)
				cancel()
			}
		})
	}
	requests.Wait()
	return found.Load()
}
