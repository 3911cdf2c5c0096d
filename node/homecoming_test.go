package node_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog/internal/node/router"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/node"
)

// cutOff ends the link of a slave, while its master keeps running.
func (m *member) cutOff() {
	m.t.Helper()
	m.close()
	m.options.Replication.Master = func() string { return "" }
	m.open()
}

func TestConsumerLeavesASlaveThatIsCutOff(t *testing.T) {
	waits := map[string]time.Duration{"long polls": forever, "short polls": 0}
	bubble.Each(t, waits, func(t *testing.T, wait time.Duration) {
		master, slave := openPair(t)
		master.fill("old", 1000)
		slave.follows(master)
		c := newConsumer(0, master, slave)
		c.wait = wait
		c.returnsTo("b")
		slave.cutOff()
		master.fill("new", 10)
		c.readTo(1010)
		c.hasReceived(0, 1010)
		if got := strings.Join(c.visited, " "); got != "a b a" {
			t.Errorf("the consumer has visited %s", got)
		}
	})
}

// The slave cannot tell a quiet master from a link that hangs.
func TestLongPollAtASlaveEndsAndNamesTheMaster(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		master.fill("first", 10)
		slave.follows(master)
		var p pulled
		waitfor.Call(t, "the end of the long poll", func(ctx context.Context) error {
			p = slave.tryPull(ctx, node.PullRequest{Group: group, Topic: topic, Offset: 10, Wait: forever})
			return p.err
		})
		if p.Next != master.asNext(node.CaughtUp) || p.NextOffset != 10 {
			t.Errorf("the slave answers %+v", p)
		}
	})
}

// The master knows that the slave has written the log, but not that it shows only a part of it.
func TestSlaveThatHidesItsLogReportsTheConsumer(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		master.fill("first", 10)
		slave.follows(master)
		slave.cutOff()
		master.fill("second", 500)
		log := parts.Of(slave.Store())
		end := log.Ends().Written
		rest := make([]byte, parts.Of(master.Store()).Ends().Written-end)
		_, err := parts.Of(master.Store()).ReadRaw(end, rest)
		storetest.Must(t, errors.Join(err, log.SetVisibleLimit(end), log.AppendRaw(t.Context(), end, rest)))

		if p := slave.pull(10); p.offsets != nil {
			t.Fatalf("the slave answers %+v", p)
		}
		about, _ := slave.Replication().Document(fmt.Sprint("about/", router.ID("b")))
		var info router.Info
		if err := json.Unmarshal(about.Data, &info); err != nil || len(info.Refused) != 1 {
			t.Errorf("the slave reports %s: %v", about.Data, err)
		}
	})
}

func TestTableTriesAllNodesInTurnWhileAQueueGetsNoFurther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := node.NewTable("b", "dead", "c", "a") // it takes b for the master
		cutOff := answers{"b": next("b", node.NoMaster), "c": next("c", node.NoMaster)}
		pullVisits(t, table, 0, cutOff, "b")
		pullVisits(t, table, 0, cutOff, "b")
		time.Sleep(2 * time.Second)
		pullVisits(t, table, 0, cutOff, "b")
		pullVisits(t, table, 0, cutOff, "dead c")
		pullVisits(t, table, 0, cutOff, "a b")
		pullVisits(t, table, 0, cutOff, "c") // the failed nodes are not tried in a busy loop
		time.Sleep(2 * time.Second)
		cutOff["a"] = next("a", node.AtMaster)
		pullVisits(t, table, 0, cutOff, "dead a")
		pullVisits(t, table, 0, cutOff, "a")
	})
}

func TestTableStaysAtASlaveWhileAQueueAdvances(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := node.NewTable("a", "b")
		for offset := range int64(5) {
			_, err := table.PullContext(t.Context(), node.PullRequest{}, func(
				_ context.Context, address string,
			) (node.PullResult, error) {
				if offset > 0 && address != "b" {
					t.Errorf("pull %d goes to %s", offset, address)
				}
				return node.PullResult{NextOffset: offset, Next: next("b", node.NoMaster)}, nil
			})
			storetest.Must(t, err)
			time.Sleep(time.Minute)
		}
	})
}

// The master still names the slave, because its replication works.
func TestTableLeavesASlaveThatHangs(t *testing.T) {
	for name, timeout := range map[string]time.Duration{"limit of the table": forever, "own deadline": time.Second} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				table := node.NewTable("a", "b")
				var visited []string
				send := func(ctx context.Context, address string) (node.PullResult, error) {
					if visited = append(visited, address); address == "b" {
						<-ctx.Done()
						return node.PullResult{}, ctx.Err()
					}
					time.Sleep(time.Second * 9 / 10)
					return node.PullResult{Next: next("b", node.Backlog)}, nil
				}
				began := time.Now()
				for len(visited) < 6 {
					ctx, cancel := context.WithTimeout(t.Context(), timeout)
					_, _ = table.PullContext(ctx, node.PullRequest{Wait: time.Minute}, send) // fails at the deadline
					cancel()
				}
				if got := strings.Join(visited, " "); got != "a b a a a a" || time.Since(began) > 10*time.Second {
					t.Errorf("the table has tried %s in %v", got, time.Since(began))
				}
			})
		})
	}
}
