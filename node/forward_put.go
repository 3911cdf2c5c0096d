package node

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/node/calls"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

// The master appends for its own callers as a node without Options.Forward does, at no further cost. Only an append
// that fails becomes a call. If it has written its records, these lack the name of that call, so the call says in which
// epoch and up to which offset they were written.

// putRequest is the request of calls.Put and calls.PutAgain.
type putRequest struct {
	options  warmlog.PutOptions
	messages []*message.Message
	earlier  *ownAttempt // only with calls.PutAgain
}

// ownAttempt is an append of a master whose wait has failed.
type ownAttempt struct {
	epoch  positions.Epoch
	end    int64
	placed places
}

func (r *putRequest) Code(c *calls.Codec) {
	o := &r.options
	calls.Int(c, &o.Durability)
	c.String(&o.UniqueKey)
	calls.Optional(c, &o.ExpectedEnd, calls.Int[int64])
	calls.Optional(c, &o.Commit, func(c *calls.Codec, commit *warmlog.Commit) {
		c.String(&commit.Topic)
		calls.Int(c, &commit.QueueID)
		c.String(&commit.Group)
		calls.Int(c, &commit.From)
		calls.Int(c, &commit.To)
		c.Text(&commit.Last)
		calls.Int(c, &commit.Skipped)
		c.Text(&commit.Mark)
	})
	calls.Optional(c, &o.Input, func(c *calls.Codec, in *warmlog.Input) {
		c.String(&in.Topic)
		calls.Int(c, &in.QueueID)
		c.String(&in.Group)
		calls.Int(c, &in.Offset)
	})
	calls.Slice(c, &r.messages, (*calls.Codec).Message)
	calls.Optional(c, &r.earlier, func(c *calls.Codec, a *ownAttempt) {
		calls.Int(c, &a.epoch.Number)
		calls.Int(c, &a.epoch.Start)
		c.String(&a.epoch.ID)
		calls.Int(c, &a.end)
		a.placed.Code(c)
	})
}

// Check implements calls.Checked.
func (r *putRequest) Check(s *warmlog.Store) error { return calls.CheckPut(s, r.options, r.messages) }

// Size implements calls.Sized.
func (r *putRequest) Size() int { return calls.SizeOf(r.messages) }

// Queues implements calls.Appending.
func (r *putRequest) Queues() (all []consumequeue.Named) {
	for _, m := range r.messages {
		if m != nil {
			all = append(all, consumequeue.Named{Topic: m.Topic, ID: m.QueueID})
		}
	}
	return slices.Compact(all)
}

// places is the answer to a putRequest.
type places []warmlog.Appended

func (p *places) Code(c *calls.Codec) {
	calls.Slice(c, (*[]warmlog.Appended)(p), (*calls.Codec).Place)
}

// mayAppendItself reports whether the store of a node with Options.Forward should get an append directly.
func (n *Node) mayAppendItself() bool {
	return n.replication.IsMaster() && !n.calls.HasAsync() && parts.Of(n.store).Health.Failure() == nil
}

// forwardPut is Put with Options.Forward, after the store's own append has failed or was not tried.
func (n *Node) forwardPut(
	ctx context.Context, o warmlog.PutOptions, ms []*message.Message, placed []warmlog.Appended, failure error,
) ([]warmlog.Appended, error) {
	r, kind := &putRequest{options: o, messages: slices.Clone(ms)}, calls.Put
	unconfirmed, isWritten := errors.AsType[*parts.UnconfirmedError](failure)
	switch {
	case isWritten && ctx.Err() == nil:
		r.earlier, kind = &ownAttempt{unconfirmed.Epoch, unconfirmed.End, placed}, calls.PutAgain
	case isWritten, len(placed) > 0, errors.Is(failure, warmlog.ErrFailed):
		return placed, calls.Unknown(failure)
	case failure != nil && !calls.IsPassing(failure):
		return nil, failure
	}
	var answer places
	err := n.calls.Do(ctx, kind, r, &answer)
	if changesTable(ms) {
		n.changes.note(answer, err)
	}
	n.noteResults(groupOf(o), answer, err)
	if err != nil && isWritten && (ctx.Err() != nil || errors.Is(err, warmlog.ErrClosed)) {
		return placed, calls.Unknown(err)
	}
	return answer, err
}

// forwardAsync is PutAsync with Options.Forward.
func (n *Node) forwardAsync(
	ctx context.Context, o warmlog.PutOptions, done func([]warmlog.Appended, error), ms []*message.Message,
) bool {
	answer, r := new(places), &putRequest{options: o, messages: ms}
	isChange, group := changesTable(ms), groupOf(o)
	return n.calls.Go(ctx, calls.Put, r, answer, func(err error) {
		if isChange {
			n.changes.note(*answer, err)
		}
		n.noteResults(group, *answer, err)
		if done != nil {
			done(*answer, err)
		}
	})
}

// beginPut appends the messages of a call.
func (n *Node) beginPut(ctx context.Context, c *calls.Call, r *putRequest, done func(calls.Value, error)) bool {
	parts.SetCall(&r.options, c.ID, c.IsPassed)
	return n.store.PutAsync(ctx, r.options, func(placed []warmlog.Appended, err error) {
		done(answerOfPut(placed, err))
	}, r.messages...)
}

// answerOfPut keeps an error that comes with places from looking like a refusal.
func answerOfPut(placed []warmlog.Appended, err error) (calls.Value, error) {
	switch {
	case err == nil || len(placed) == 0:
	case errors.Is(err, replication.ErrTooFew):
		err = fmt.Errorf("%w: %s", replication.ErrNotHeld, err.Error())
	case !calls.IsPassing(err):
		err = calls.Unknown(err)
	}
	return new(places(placed)), err
}

// servePut answers a call that may have taken effect before.
func (n *Node) servePut(ctx context.Context, c *calls.Call, r *putRequest) (calls.Value, error) {
	if c.Stored != nil {
		return new(n.placesOf(r.messages, c.Stored)), nil
	}
	if a := r.earlier; a != nil {
		p := parts.Of(n.store)
		switch epoch := p.Replication.History().At(a.end - 1); {
		case epoch == a.epoch && a.end <= p.Appender.End():
			return &a.placed, calls.AwaitConfirmed(ctx, n.store, a.end)
		case epoch == positions.Epoch{}:
			return nil, calls.Unknown(errors.New("the log of the master has had too many epochs since the append"))
		}
	}
	parts.SetCall(&r.options, c.ID, false)
	return answerOfPut(n.store.Put(ctx, r.options, r.messages...))
}

// placesOf returns the places of a stored batch. A message without a record was left out as a duplicate.
func (n *Node) placesOf(ms []*message.Message, stored []parts.CallRecord) places {
	all := make(places, len(ms))
	for _, record := range stored {
		if record.Index < len(all) { // else it is that of a commit
			all[record.Index] = warmlog.Appended(record.Appended)
		}
	}
	for i := range all {
		if all[i].Size == 0 {
			all[i] = warmlog.Appended(parts.Of(n.store).FindDuplicate(ms[i]).Place())
		}
		all[i].Replicas = n.replication.Acks()
	}
	return all
}
