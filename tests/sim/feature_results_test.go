//go:build linux

package sim_test

import (
	"context"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// addResults adds consumers that store a result for each order, exactly once: Node.Consume, and two rivals in other
// processes that pass their commit to Put. That is the one of the pull, or one made by hand if no client trims.
func addResults(r *run) {
	orders := r.topic("orders", pick[int32](r.plan, 1, 2))
	orders.produce(1500 * time.Millisecond)
	removal := r.plan.IntN(3)
	switch removal {
	case 0:
		orders.trimConsumed(true)
	case 1:
		orders.trims()
	}
	invoices := r.topic("invoices", 2).watch()
	billing := orders.withOffsets("billing", true)
	o := node.ConsumeOptions{Results: new(node.Results), Durable: r.plan.IntN(3) == 0, MaxMessages: 6}
	billing.consume(o, func(_ *process, results *node.Results, records []message.View) {
		results.Add(invoices.resultsOf(records)...)
	})
	r.rule(func() { invoices.checkResults(billing) })

	parcels := r.topic("parcels", 1).watch()
	shipping := orders.withOffsets("shipping", true)
	putResults(shipping, parcels, false)
	putResults(shipping, parcels, removal != 1)
	r.rule(func() { parcels.checkResults(shipping) })
}

// resultsOf returns a message with the ID and the headers of each record.
func (t *topic) resultsOf(records []message.View) (results []*message.Message) {
	for _, v := range records {
		m := t.messageFor(idOf(&v))
		m.Headers = v.CloneHeaders()
		results = append(results, m)
	}
	return results
}

// putResults adds a consumer that may read at one master, and store its results at the next one.
func putResults(g *reader, results *topic, makesCommit bool) {
	var batch getmessage.Batch
	requests := g.stayingRequests()
	g.r.remote(func() error {
		var commit warmlog.Commit
		var made []*message.Message
		err := g.r.atMaster(func(ctx context.Context, p *process) error {
			if !p.Replication().IsMaster() {
				return warmlog.ErrRole
			}
			i, result, err := p.PullAny(ctx, requests, &batch)
			if err != nil {
				return err
			}
			records := batch.Records()
			if commit, made = result.Commit, results.resultsOf(records); makesCommit {
				commit = commitOf(requests[i], result, records)
			}
			g.takePull(p, requests[i], result, &batch)
			return nil
		})
		if err != nil || commit.From == commit.To && len(made) == 0 {
			return err
		}
		g.r.dawdle(g.r.ctx)
		return g.r.atMaster(func(ctx context.Context, p *process) error {
			o, done := warmlog.PutOptions{Commit: &commit}, make(chan error, 1)
			if chance(2) {
				p.PutAsync(ctx, o, func(_ []warmlog.Appended, err error) { done <- err }, made...)
				return finalUnlessSlave(<-done)
			}
			_, err := p.Put(ctx, o, made...)
			return finalUnlessSlave(err)
		})
	})
}

// commitOf makes the commit of a pull as programs did before its result had one.
func commitOf(req node.PullRequest, result node.PullResult, records []message.View) warmlog.Commit {
	c := warmlog.Commit{Topic: req.Topic, QueueID: req.QueueID, Group: req.Group, To: result.NextOffset}
	c.From = result.NextOffset - result.Lost - int64(len(records))
	if len(records) > 0 {
		c.Last = warmlog.Position{}.After(&records[len(records)-1])
	}
	return c
}

// checkResults checks that the topic has one result for each message that a group has got, and no others.
func (t *topic) checkResults(g *reader) {
	master := t.r.leader().now()
	for _, m := range g.places() {
		if !g.reported[m.place] && m.offset >= g.formerEnds[m.queue] {
			t.awaited[m.id] = master
		}
	}
	t.checkArrivals()
	inputs, unknown := g.counts(), g.unknown()
	for _, m := range t.places() {
		isOrphan := inputs[m.id] == 0
		if m.offset >= t.formerEnds[m.queue] && t.r.judges("has-input", isOrphan && unknown > 0) && isOrphan {
			t.fail("has-input", "%s is the result of a message that was lost", m.id)
		}
	}
}
