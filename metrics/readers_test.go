package metrics_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/metrics"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
)

// openPair opens the master "m" and its slave "s", also in a bubble. The threshold is 256 KiB.
func openPair(t *testing.T) (master, slave *member) {
	open := func(name string, r replication.Options) *member {
		o := node.Options{ClientAddress: name, Replication: r}
		o.Store.SegmentSize, o.Store.QueueFileSize, o.Store.IndexEntries = 1<<20, 20_000, 4096
		o.Store.Policy, o.Store.Memory.Bytes = getmessage.Distance, 256<<10
		bubble.Connect(t, &o.Replication)
		n, err := node.Open(t.Context(), t.TempDir(), o)
		storetest.Must(t, err)
		t.Cleanup(func() { _ = n.Close() })
		return &member{n, t, metrics.Handler(n.Store(), n)}
	}
	master = open("m", replication.Options{Acks: 1})
	slave = open("s", replication.Options{Master: replication.At(master.Replication().Address().String())})
	waitfor.Call(t, "the master", master.Ready)
	return master, slave
}

func TestLoopOfConsumeReadsUntilItEnds(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		bothShow := func(want string) {
			t.Helper()
			master.routes("billing", want)
			slave.routes("billing", want)
		}
		master.fill(1)
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		finish := make(chan struct{})
		ended := bubble.Waiting(t, func() error {
			o := node.ConsumeOptions{Topic: "orders", Group: "billing"}
			return master.Consume(ctx, o, func([]message.View) error {
				select {
				case <-finish:
				case <-ctx.Done():
				}
				return nil
			})
		})
		bothShow("[{m within-threshold}]")
		time.Sleep(time.Minute)
		bothShow("[{m consumes}]") // its function works

		close(finish)
		time.Sleep(time.Minute)
		bothShow("[{m consumes}]") // it waits for a message

		stop()
		if err := waitfor.Receive(t, "the end of the loop", ended); !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
		time.Sleep(20 * time.Second)
		bothShow("[{ no-pulls}]")
	})
}

func TestGroupThatReadsTheStoreIsSeenAtBothNodes(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		master.fill(1000)
		var batch getmessage.Batch
		defer batch.Release()
		for _, c := range []struct {
			at     *member
			offset int64
			want   string
		}{{master, 999, "[{m within-threshold}]"}, {master, 0, "[{m fetched}]"}, {slave, 0, "[{s direct}]"}} {
			storetest.Must(t, master.Commit("orders", "own", 0, 0))
			time.Sleep(time.Minute) // the earlier read no longer counts
			request := getmessage.Request{Group: "own", Topic: "orders", Offset: c.offset, MaxMessages: 1}
			storetest.Must(t, c.at.Store().Get(t.Context(), &request, &batch))
			master.routes("own", c.want)
			slave.routes("own", c.want)
		}
	})
}

func TestLoopThatReadsABacklogFromItsOwnDiskSaysSo(t *testing.T) {
	t.Parallel()
	m := openMember(t, t.TempDir(), "m", nil)
	m.fill(1000)
	enough := errors.New("enough")
	err := m.Consume(t.Context(), node.ConsumeOptions{Topic: "orders", Group: "late"}, func([]message.View) error {
		m.routes("late", "[{m own-disk}]")
		return enough
	})
	if !errors.Is(err, enough) {
		t.Fatal(err)
	}
}

func TestWorkersReadFromTheMasterAlsoOnThePageOfASlave(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		master.fill(2)
		_, workers := openWorkers(t, master.Store(), "workers", group.Options{Topics: []string{"orders"}})
		take(t, workers, 1)
		master.routes("workers", "[{m work-queue}]")
		slave.routes("workers", "[{m work-queue}]")

		withoutNode := member{t: t, page: metrics.Handler(master.Store(), workers)}
		withoutNode.routes("workers", "[{master work-queue}]")

		storetest.Must(t, master.Close())
		slave.routes("workers", "[{ work-queue}]")
	})
}
