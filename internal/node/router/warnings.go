package router

import (
	"context"
	"sync"
	"time"

	"github.com/warmlog/warmlog/internal/node/offsets"
)

// warnInterval limits each kind of warning that clients can cause.
const warnInterval = time.Minute

// warning limits how often a warning is logged.
type warning struct {
	mu   sync.Mutex
	last time.Time // guarded by mu
}

// isDue reports whether the warning may be logged, and counts it as logged.
func (w *warning) isDue(now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if now.Sub(w.last) < warnInterval {
		return false
	}
	w.last = now
	return true
}

// WarnSkipped is called when this master moves a consumer past expired messages. It warns if a slave may still have
// them.
func (r *Router) WarnSkipped(p offsets.Position, from, to int64) {
	slave, ok := r.Earlier()
	if !ok || slave.IsKeeper || !r.skipped.isDue(time.Now()) {
		return
	}
	r.options.Logger.Warn("a consumer skips messages that a slave may still have: "+
		"reading from slaves is off, the routing lacks the rule able, or the slave is a RocketMQ broker",
		"group", p.Group, "topic", p.Topic, "queue", p.Queue, "from", from, "to", to, "slave", slave.ClientAddress)
}

// WarnIgnoredSources is called before the node has readers. If it runs without replication, it logs the number of
// messages that only a source has, and how many of them each group has not consumed.
func (r *Router) WarnIgnoredSources(ctx context.Context) {
	if !r.options.IsUnreplicated || !r.replication.IsMaster() {
		return
	}
	for _, source := range r.Sources() {
		if source.Start >= r.parts.Log.Min() || source.Name == r.options.Name {
			continue
		}
		losses, _ := r.LossOf(ctx, source.Name, nil) // readers get the error of a queue
		messages, unread := int64(0), map[string]int64{}
		for _, loss := range losses {
			messages += loss.To - loss.From
			for group, count := range loss.Unread {
				unread[group] += count
			}
		}
		r.options.Logger.Warn("this node runs without replication, so readers skip the older messages of a source: "+
			"turn replication on to read them, or give that node up with Node.GiveUpSource",
			"node", source.Name, "onlyThere", messages, "unread", unread)
	}
}

// WarnLeftOut is called when a loop of Consume has committed a batch without some results, which were duplicates.
func (r *Router) WarnLeftOut(p offsets.Position, from int64, results int) {
	if r.leftOut.isDue(time.Now()) {
		r.options.Logger.Warn("results are left out as duplicates; if they are no repeats, give each its own UniqueKey",
			"group", p.Group, "topic", p.Topic, "queue", p.Queue, "from", from, "results", results)
	}
}

// WarnReplay is called for a pull at offset 0. It warns if the group is further, because the caller may have omitted
// the offset.
func (r *Router) WarnReplay(p offsets.Position) {
	if offset, _ := r.options.Offsets.Offset(p); offset > 0 && r.replayed.isDue(time.Now()) {
		r.options.Logger.Warn("a pull at offset 0 repeats the messages that its group has committed; "+
			"to continue after them, set PullRequest.Offset to node.Committed",
			"group", p.Group, "topic", p.Topic, "queue", p.Queue, "committed", offset)
	}
}
