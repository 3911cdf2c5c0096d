package router

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/store/sources"
	"github.com/warmlog/warmlog/progress"
)

// LossOf returns the messages that only an absent node has, by topic and queue, including the corrupt ones that wait
// for it. lags are those of all groups.
func (r *Router) LossOf(ctx context.Context, name string, lags []progress.Lag) ([]sources.Loss, error) {
	r.refreshSources()
	if err := r.sources.CheckGiveUp(name); err != nil {
		return nil, err
	}
	byQueue := map[consumequeue.Named][]progress.Lag{}
	for _, lag := range lags {
		q := consumequeue.Named{Topic: lag.Topic, ID: lag.QueueID}
		byQueue[q] = append(byQueue[q], lag)
	}
	var all []sources.Loss
	for q := range r.parts.Queues.Each {
		b, err := q.BeginningIfReplicated(ctx)
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return nil, err
		}
		loss := sources.Loss{Topic: q.Topic(), QueueID: q.ID(), From: b.Local, To: b.Local}
		for _, o := range b.Older {
			if o.Name == name && o.IsSource { // and not another store under that name
				loss.From = o.First
			} else if o.IsSource && o.IsReported { // any other node may have less than is known
				loss.To = min(loss.To, o.First)
			}
		}
		if loss.From < loss.To {
			all = append(all, loss)
		}
	}
	for _, m := range r.parts.Repair.MessagesAwaiting(ctx, name) {
		all = append(all, sources.Loss{Topic: string(m.Topic), QueueID: m.ID, From: m.First, To: m.First + m.Count})
	}
	for i := range all {
		r.countUnread(&all[i], byQueue[consumequeue.Named{Topic: all[i].Topic, ID: all[i].QueueID}])
	}
	slices.SortFunc(all, func(a, b sources.Loss) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.QueueID, b.QueueID), cmp.Compare(a.From, b.From))
	})
	return all, nil
}

// countUnread sets how many messages of a loss each group has not consumed. lags are those in its queue.
func (r *Router) countUnread(loss *sources.Loss, lags []progress.Lag) {
	loss.Unread = map[string]int64{}
	count := func(group string, offset int64) {
		if unread := loss.To - max(offset, loss.From); unread > 0 {
			loss.Unread[group] = max(loss.Unread[group], unread)
		}
	}
	for _, lag := range lags {
		count(lag.Group, lag.Offset)
	}
	if r.options.IsUnreplicated { // its lags omit the messages of sources
		for group, offset := range r.options.Offsets.Groups(loss.Topic, loss.QueueID) {
			count(group, offset)
		}
	}
}

// giveUpDelivery limits the wait for a connected node that hangs. One that misses the news learns it later.
const giveUpDelivery = 2 * time.Second

// GiveUp ends the wait for an absent node at a master, and tells the other nodes. It returns the result of LossOf.
func (r *Router) GiveUp(ctx context.Context, name string, lags []progress.Lag) ([]sources.Loss, error) {
	all, err := r.LossOf(ctx, name, lags)
	if err != nil {
		return nil, err
	}
	if err := r.sources.GiveUp(name); err != nil {
		return nil, err
	}
	var messages int64
	for _, loss := range all {
		messages += loss.To - loss.From
	}
	r.options.Logger.Warn("a node was given up; readers skip the messages that only it has",
		"node", name, "queues", len(all), "messages", messages)
	r.sources.Refresh() // another store under that name gets its entry
	r.watchSources(ctx)
	r.announce()
	inTime, cancel := context.WithTimeout(ctx, giveUpDelivery)
	defer cancel()
	_ = r.replication.FlushDocuments(inTime)
	return all, r.sources.Save()
}

// Remove removes a node from the group at a master, unless readers depend on it.
func (r *Router) Remove(ctx context.Context, node string) error {
	r.refreshSources()
	defer r.announce()
	return r.replication.Remove(ctx, node)
}

// Sources returns the sources of the group by name, which can include this node.
func (r *Router) Sources() []sources.Node {
	return slices.DeleteFunc(r.sources.List(), func(n sources.Node) bool { return n.Standing != sources.Source })
}
