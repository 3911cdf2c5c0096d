//go:build linux

package sim_test

import (
	"errors"
	"slices"
	"strings"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// These rules judge the forwarded calls of a round. The rule "once" of all topics covers a call that is stored twice.

func (c *callers) checkCalls() {
	stored := c.placesByID()
	for _, call := range c.calls {
		switch {
		case call.hasSucceeded():
			c.checkStored(call)
		case call.isRefused():
			c.checkRefused(call, stored)
			c.checkKind(call)
		}
		c.checkGap(call, stored)
	}
	c.checkCommits(stored)
	for _, series := range c.series {
		c.checkOrder(series, stored)
	}
	for _, view := range c.syncs {
		c.checkView(view)
	}
	c.calls, c.series, c.syncs = nil, nil, nil
}

func (t *topic) placesByID() map[string]place {
	stored := map[string]place{}
	for _, m := range t.places() {
		stored[m.id] = m.place
	}
	return stored
}

// checkTimers checks that a timer has arrived if its call has succeeded, and not if that was refused.
func (c *callers) checkTimers() {
	master, stored := c.r.leader().now(), c.reminders.placesByID()
	for _, call := range c.timerCalls {
		switch {
		case call.isRefused():
			c.checkRefused(call, stored)
		case call.hasSucceeded() && c.r.wasWeak(call.period):
			c.r.judges("arrives", true)
		case call.hasSucceeded():
			c.reminders.awaited[call.ids[0]] = master
		}
	}
	c.reminders.checkArrivals()
	c.timerCalls = nil
}

// checkCommits checks that the log has only one of the calls that move a group from the same offset.
func (c *callers) checkCommits(stored map[string]place) {
	movers := map[warmlog.Commit]string{}
	for _, call := range c.calls {
		commit, id := call.options.Commit, call.ids[0]
		if _, isStored := stored[id]; commit == nil || !isStored {
			continue
		}
		if other, isMoved := movers[*commit]; c.r.judges("call-commits", false) && isMoved {
			c.fail("call-commits", "%s and %s have both moved their group from %d", other, id, commit.From)
		}
		movers[*commit] = id
	}
}

// isLost reports whether the group has lost the records of a call that has succeeded, and was allowed to.
func (f *forwardedCall) isLost() bool {
	return slices.ContainsFunc(f.origins, func(o origin) bool { return !f.p.r.keeps(f.to, o) })
}

// checkStored checks that the messages of a call are at the places that it has returned. The rule "keeps-messages"
// covers those that were removed before a client has seen them.
func (c *callers) checkStored(call *forwardedCall) {
	for i, result := range call.placed {
		at := place{result.QueueID, result.QueueOffset}
		id, isKnown := c.safe(at)
		isRemoved := !isKnown && at.offset < c.bounds[at.queue].first
		if c.r.judges("call-stored", call.isLost() || isRemoved) && (!isKnown || id != call.ids[i]) {
			c.fail("call-stored", "%s has returned %v for %s, but %q is there", call.p.name, at, call.ids[i], id)
		}
	}
}

// checkRefused checks that a call with a certain failure has had no effect.
func (c *callers) checkRefused(call *forwardedCall, stored map[string]place) {
	// A master can refuse a call that a rival has written, and that rival can prevail.
	if !c.r.judges("call-refused", c.r.wasWeak(call.period)) {
		return
	}
	for _, id := range call.ids {
		if at, isStored := stored[id]; isStored {
			c.fail("call-refused", "%s is at %v, but its call at %s has failed: %v", id, at, call.p.name, call.err)
		}
	}
}

// isAny reports whether a call has failed with one of some kinds of errors.
func (f *forwardedCall) isAny(kinds ...error) bool {
	return slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(f.err, kind) })
}

// isBehind reports whether a call has failed because of an earlier one.
func (f *forwardedCall) isBehind() bool { return strings.Contains(f.err.Error(), "an earlier call") }

// checkKind checks that a call with a condition whose first answer was lost still gets a conflict.
func (c *callers) checkKind(call *forwardedCall) {
	hasCondition := call.options.ExpectedEnd != nil || call.options.Commit != nil
	if !hasCondition || call.isBehind() || !c.r.judges("call-kind", false) {
		return
	}
	isReasonLost := strings.Contains(call.err.Error(), parts.ErrPassed.Error())
	if isReasonLost && !call.isAny(warmlog.ErrConflict, warmlog.ErrMoved) {
		c.fail("call-kind", "the call for %v at %s has an error of no kind: %v", call.ids, call.p.name, call.err)
	}
}

// checkGap checks that a call is not stored behind one that the master has refused for space or a limit.
func (c *callers) checkGap(call *forwardedCall, stored map[string]place) {
	for _, earlier := range call.behind {
		// Only the first refusal stops calls until its callback. Otherwise a steady producer would fail for ever.
		isForLimit := earlier.isAny(warmlog.ErrInvalid, warmlog.ErrNoSpace, warmlog.ErrBusy) && !earlier.isBehind()
		// As in checkRefused, a rival of the master that has refused both calls can prevail.
		if !earlier.isRefused() || !isForLimit || !c.r.judges("call-gap", c.r.wasWeak(call.period)) {
			continue
		}
		if at, isStored := stored[call.ids[0]]; isStored {
			const format = "%s is at %v, behind %s, which has failed: %v"
			c.fail("call-gap", format, call.ids[0], at, earlier.ids[0], earlier.err)
		}
	}
}

// checkOrder checks that the calls of a pipeline are in the log in their order, whatever their answers were.
func (c *callers) checkOrder(series []*forwardedCall, stored map[string]place) {
	last := placed{place: place{offset: -1}}
	for _, call := range series {
		at, isStored := stored[call.ids[0]]
		if !isStored {
			continue
		}
		if c.r.judges("call-order", false) && at.offset < last.offset {
			c.fail("call-order", "%s at %v has passed the earlier %s at %v", call.ids[0], at, last.id, last.place)
		}
		last = placed{at, call.ids[0]}
	}
}

// checkView checks that a node has shown all acknowledged messages after Sync.
func (c *callers) checkView(view syncedView) {
	// A static master that waits for no slave, by its options or after SetAcks, cannot know that it was replaced.
	mayBeReplaced := !c.r.hasLease() && c.r.wasWeak(view.period)
	if !c.r.judges("sync-shows", mayBeReplaced) {
		return
	}
	for _, call := range view.acknowledged {
		for i, result := range call.placed {
			if end := view.ends[result.QueueID]; end <= result.QueueOffset && !call.isLost() {
				c.fail("sync-shows", "%s is at %d, but its queue ends at %d after the Sync of %s at %s",
					call.ids[i], result.QueueOffset, end, view.p.name, view.from.Format("04:05.000"))
			}
		}
	}
}
