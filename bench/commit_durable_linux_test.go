package bench

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// durableCommit moves a group from an offset of queue 0 to the next one, and waits for the disk.
type durableCommit func(ctx context.Context, n *node.Node, group string, from int64) error

func commitAndFlush(ctx context.Context, n *node.Node, group string, from int64) error {
	return cmp.Or(n.Commit(topic, group, 0, from+1), n.FlushOffsets(ctx))
}

// result is the message of a Flushed append, with or without a commit.
var result = &message.Message{Topic: "results", Body: make([]byte, bodySize)}

func putWithCommit(ctx context.Context, n *node.Node, group string, from int64) error {
	commit := &warmlog.Commit{Topic: topic, Group: group, From: from, To: from + 1}
	_, err := n.Put(ctx, warmlog.PutOptions{Durability: warmlog.Flushed, Commit: commit}, result)
	return err
}

// BenchmarkDurableCommit alternates commits that wait for the disk with Flushed appends. Each caller has its own group.
//
// The rows "flush" call Commit and FlushOffsets, and the rows "put" a Flushed Put with a result and a commit. Idle
// groups fill the table up to the number of offsets in the name, and two nodes have Acks 1.
func BenchmarkDurableCommit(b *testing.B) {
	rows := func(b *testing.B, commit durableCommit) {
		for _, nodes := range []int{1, 2} {
			for _, callers := range []int{1, 64} {
				for _, offsets := range []int{1, 50_000} {
					b.Run(fmt.Sprintf("nodes=%d,callers=%d,offsets=%d", nodes, callers, offsets), func(b *testing.B) {
						c := replicatedRow{nodes: nodes}.openNodes(b)
						defer c.close()
						addOffsets(b, c.master(), scaled(offsets)-1)
						compareCommits(b, c.master(), callers, commit)
					})
				}
			}
		}
	}
	b.Run("flush", func(b *testing.B) { rows(b, commitAndFlush) })
	b.Run("put", func(b *testing.B) { rows(b, putWithCommit) })
}

// addOffsets adds durable offsets of idle groups to the table.
func addOffsets(b *testing.B, n *node.Node, count int) {
	const idleTopic, queues = "idle", 100
	storetest.AddQueues(b, n.Store(), idleTopic, min(count, queues))
	for i := range count {
		check(b, n.Commit(idleTopic, fmt.Sprint("idle", i/queues), int32(i%queues), 1))
	}
	check(b, n.FlushOffsets(b.Context()))
}

func compareCommits(b *testing.B, n *node.Node, callers int, commit durableCommit) {
	const rounds = 11 // of compare
	appendInput(b, n, b.N/callers+rounds)
	groups, offsets := make([]string, callers), make([]int64, callers)
	for i := range groups {
		groups[i] = fmt.Sprint("readers", i)
	}
	concurrently := func(call func(caller int) error) func(int) {
		return func(calls int) {
			var running sync.WaitGroup
			for caller := range callers {
				running.Go(func() {
					for range max(calls/callers, 1) {
						if err := call(caller); err != nil {
							b.Error(err)
							return
						}
					}
				})
			}
			running.Wait()
		}
	}
	commits := concurrently(func(caller int) error {
		offsets[caller]++
		return commit(b.Context(), n, groups[caller], offsets[caller]-1)
	})
	appends := concurrently(func(int) error {
		_, err := n.Put(b.Context(), warmlog.PutOptions{Durability: warmlog.Flushed}, result)
		return err
	})
	compare(b, commits, namedFloor{"append", appends})
}
