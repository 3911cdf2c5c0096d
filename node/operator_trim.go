package node

import (
	"context"
	"errors"
	"slices"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/calls"
	"github.com/warmlog/warmlog/internal/node/offsets"
	"github.com/warmlog/warmlog/internal/node/operate"
	"github.com/warmlog/warmlog/internal/node/purge"
)

// trim has the master select the messages, and then trims each queue with a call that takes effect exactly once.
func (o *operation) trim(ctx context.Context) error {
	if o.Trim == nil {
		return errNoSelection
	}
	planned, err := o.askMaster(ctx, operate.Request{Op: operate.PlanTrim, Trim: o.Trim})
	if err != nil {
		return err
	}
	if o.Trim.DryRun {
		o.answer.Trimmed = &planned.Plan.Result
		return nil
	}
	trimQueue := func(id int32, below int64) error {
		return o.awaitMaster(ctx, func(ctx context.Context) error {
			return o.node.calls.Do(ctx, calls.Trim, &trimRequest{o.Trim.Topic, id, below}, nil)
		})
	}
	o.answer.Trimmed = planned.Plan.Run(trimQueue, func() purge.Retention {
		retained, err := o.askMaster(ctx, operate.Request{Op: operate.Retain})
		if err != nil {
			return purge.Retention{Failure: err.Error()}
		}
		return retained.Retention
	})
	return nil
}

const errNoSelection = invalidError("the trim selects no messages")

// planTrim is the first step of trim at the master.
func (o *operation) planTrim(ctx context.Context) error {
	if o.Trim == nil {
		return errNoSelection
	}
	n, plan := o.node, &o.answer.Plan
	p, err := purge.Select(ctx, n.store, *o.Trim)
	if errors.Is(err, warmlog.ErrUnknownQueue) {
		return o.planEmptyTrim(ctx, err)
	} else if err != nil {
		return err
	}
	if *plan = *p.Plan(ctx); !o.Trim.DryRun {
		return nil
	}
	positions, err := n.positions(ctx)
	if err != nil {
		plan.Result.Notes = append(plan.Result.Notes, "not all groups are known: "+err.Error())
	}
	slices.Reverse(positions) // the last of a group counts, which is its committed offset as in a stopped store
	plan.Result.AddUnread(offsets.ReadersOf(positions)[o.Trim.Topic])
	return nil
}

// planEmptyTrim handles a selection of queues that the store lacks. That is no error for all queues of a created topic,
// because the store lists a queue only from its first message on.
func (o *operation) planEmptyTrim(ctx context.Context, unknown error) error {
	if _, err := o.node.Topic(ctx, o.Trim.Topic); err != nil {
		return err
	}
	if isBeyond := o.Trim.Below != nil && *o.Trim.Below > 0; isBeyond || !o.Trim.AllQueues {
		return unknown
	}
	o.answer.Plan.Result.Queues = []purge.Queue{{}}
	return nil
}
