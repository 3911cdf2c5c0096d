package node_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	workqueue "github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/logtest"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/schedule"
)

func TestCloseWaitsForABusyNode(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		const busy = 3 * time.Second
		var isHandled atomic.Bool
		master, slave := openPair(t, func(m *member) {
			m.options.Replication.Received = func(replication.Document) {
				time.Sleep(busy)
				isHandled.Store(true)
			}
		})
		master.Replication().SetDocument(replication.Document{Name: "own"})
		began := time.Now()
		master.close()
		if took := time.Since(began); !isHandled.Load() || took > busy+time.Second {
			t.Errorf("Close takes %v, and the slave has confirmed: %v", took, isHandled.Load())
		}
		slave.close()
	})
}

func TestCloseWaitsForASilentNodeOnlyUntilItIsDisconnected(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		const deadAfter = time.Second
		master, slave := openPair(t, func(m *member) { m.options.Replication.DeadAfter = deadAfter })
		master.fill("x", 1)
		slave.machine.SetFault(master.machine, memnet.Fault{Cut: memnet.Silent})
		master.commit(1)
		began := time.Now()
		master.close()
		if took := time.Since(began); took > deadAfter {
			t.Errorf("Close takes %v", took)
		}
	})
}

// The slave is so far away that the workers do not wait for it.
func TestPlannedStopRepeatsNoJob(t *testing.T) {
	type row struct {
		settings []setting
		stop     func(*member)
	}
	handOver := func(m *member) { waitfor.Call(m.t, "the hand-over", m.HandOver) }
	rows := map[string]row{
		"close":              {[]setting{synchronous}, (*member).close},
		"close without acks": {nil, (*member).close},
		"close with a lease": {[]setting{elected, synchronous}, (*member).close},
		"hand-over":          {[]setting{elected, synchronous}, handOver},
	}
	bubble.Each(t, rows, func(t *testing.T, r row) {
		master, slave := openPair(t, r.settings...)
		master.fill("job", 500)
		slave.follows(master)
		_, workers := master.openWorkers()
		time.Sleep(time.Second) // the offsets are exchanged
		master.reaches(slave, memnet.Fault{Delay: distance})
		var taken atomic.Int64
		var running sync.WaitGroup
		running.Go(func() {
			var b workqueue.Batch
			defer b.Release()
			for ; workers.Take(1, &b) == nil && len(b.Leases) > 0; time.Sleep(10 * time.Millisecond) {
				taken.Add(1)
			}
		})
		waitfor.AtLeast(t, "the first jobs", 3, taken.Load)
		r.stop(master)
		waitfor.Return(t, "the worker", running.Wait)
		next := slave
		if slave.options.Replication.Lease == nil {
			next = slave.killed()
		} else {
			waitfor.Call(t, "the next master", slave.Replication().Ready)
		}
		if got := next.nextJob(); got != taken.Load() {
			t.Errorf("%d jobs were taken, and the next master continues at %d", taken.Load(), got)
		}
	})
}

func TestCloseWaitsForTheLogAtASilentSlaveAtMostFiveSeconds(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, func(m *member) { m.options.Replication.DeadAfter = forever })
		master.reaches(slave, memnet.Fault{Cut: memnet.Stalled})
		master.fill("x", 1)
		master.commit(1)
		began := time.Now()
		master.close()
		if took := time.Since(began); took != 5*time.Second {
			t.Errorf("Close takes %v", took)
		}
	})
}

// orderedWorkers opens an ordered work queue, whose pulls wait for their receipts.
func orderedWorkers(t *testing.T, s *schedule.Scheduler, name string) *workqueue.Group {
	workers, err := workqueue.Open(s, name, workqueue.Options{Topics: []string{topic}, Ordered: true})
	storetest.Must(t, err)
	return workers
}

func TestOrderedWorkersReportAWaitThatTheEndOfTheRoleCutsShort(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, synchronous)
		master.fill("job", 64)
		scheduler, _ := master.openWorkers()
		master.reaches(slave, memnet.Fault{Delay: distance})
		var results []<-chan error
		for i := range 64 {
			workers := orderedWorkers(t, scheduler, fmt.Sprint("ordered", i))
			results = append(results, bubble.Waiting(t, func() error {
				var b workqueue.Batch
				defer b.Release()
				if err := workers.Pull(t.Context(), 1, &b); len(b.Leases) == 0 {
					return err
				}
				return nil
			}))
		}
		storetest.Must(t, master.Replication().Close())
		for _, result := range results {
			if waitfor.Receive(t, "a pull", result) == nil {
				t.Fatal("a pull has returned a job whose receipt the slave lacks")
			}
		}
	})
}

func TestOrderedPullWaitsForItsReceiptsAfterItsContextHasEnded(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, synchronous)
		master.fill("job", 1)
		scheduler, _ := master.openWorkers()
		workers := orderedWorkers(t, scheduler, "ordered")
		master.reaches(slave, memnet.Fault{Delay: distance})
		ctx, cancel := context.WithTimeout(t.Context(), distance/2)
		defer cancel()
		var b workqueue.Batch
		defer b.Release()
		storetest.Must(t, workers.Pull(ctx, 1, &b))
		if len(b.Leases) != 1 || slave.logEnd() != master.logEnd() {
			t.Errorf("%d leases; the slave has %d of %d bytes", len(b.Leases), slave.logEnd(), master.logEnd())
		}
	})
}

func TestFlushDocumentsWaitsForANodeThatHasJustConnected(t *testing.T) {
	rows := map[string]bool{"at the master": true, "at the slave": false}
	bubble.Each(t, rows, func(t *testing.T, atMaster bool) {
		master, slave := newPair(t, synchronous)
		master.reaches(slave, memnet.Fault{Delay: distance})
		slave.reaches(master, memnet.Fault{Delay: distance})
		stall := func(_ []string, a slog.Attr) slog.Attr { // between the first acknowledgement and the exchange
			if a.Value.String() == "connected to the master" {
				time.Sleep(distance)
			}
			return a
		}
		slave.options.Replication.Logger = logtest.New(slog.NewTextHandler(io.Discard, &slog.HandlerOptions{
			ReplaceAttr: stall,
		}))
		from, to := master.open().Replication(), slave.open().Replication()
		if !atMaster {
			from, to = to, from
		}
		waitfor.True(t, "the connection", func() bool {
			others := from.Others(nil)
			return len(others) == 1 && others[0].Connected && others[0].Name != ""
		})
		from.SetDocument(replication.Document{Name: "topics"})
		waitfor.Call(t, "the flush", from.FlushDocuments)
		if _, ok := to.Document("topics"); !ok {
			t.Error("the other node lacks the document")
		}
	})
}
