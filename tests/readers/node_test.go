package readers_test

import (
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/progress"
)

// The readers of a node, and work queues.

// nodePull pulls like a client: each result names the node for the next pull.
func nodePull(r *reading) {
	var b getmessage.Batch
	defer b.Release()
	nodes := map[string]*node.Node{"master": r.master.node, "slave": r.slave.node}
	req, at := node.PullRequest{Topic: topic, Offset: 1}, r.node
	waitfor.True(r.t, "the end of the queue", func() bool {
		result, err := at.Pull(r.t.Context(), req, &b)
		must(r.t, err)
		r.records(b.Records())
		r.gap(result.Lost, b.Corrupt)
		req.Offset, at = result.NextOffset, nodes[result.Next.Address]
		return req.Offset >= b.MaxOffset
	})
}

func consume(r *reading) {
	o := node.ConsumeOptions{Topic: topic, Group: r.newGroup(), Skip: func(gap *node.GapError) error {
		r.gap(gap.Lost, gap.Corrupt)
		return nil
	}}
	r.failed(r.node.Consume(r.ctx, o, func(records []message.View) error {
		r.records(records)
		return nil
	}))
}

// lag notes the messages that wait for a group which no reader uses.
func (r *reading) lag(lags []progress.Lag, err error, isWorkQueue bool) {
	r.failed(err)
	for _, lag := range lags {
		if lag.Topic == topic && lag.Group == groupName(0) && lag.WorkQueue == isWorkQueue {
			r.bounds(lag.Offset, lag.End)
		}
	}
}

func nodeLag(r *reading) {
	lags, err := r.node.Lags(r.ctx)
	r.lag(lags, err, false)
}

func workLag(r *reading) {
	lags, err := r.workers(r.t, groupName(0)).Lags(r.ctx)
	r.lag(lags, err, false)
}

func workLagAtNode(r *reading) {
	lags, err := r.node.Lags(r.ctx)
	r.lag(lags, err, true)
}

func take(r *reading) {
	var b group.Batch
	defer b.Release()
	workers := r.workers(r.t, r.newGroup())
	for !r.failed(workers.Take(32, &b)) && len(b.Records())+len(b.Corrupt)+int(b.Lost) > 0 {
		r.batch(&b.Batch)
	}
}
