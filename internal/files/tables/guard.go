package tables

import "github.com/warmlog/warmlog/internal/files/positions"

// After a reset, a deletion or an epoch that may have lost messages, a consumer that goes on from its old offset would
// skip messages with its next commit. A mark shows whether it knows of the move (mark.go). A commit without one is only
// a number, so the table guards the group: it accepts such a commit only as far as the group has read since the move.
// The guard ends when the group has read up to its former offset, which no stale commit exceeds. If that is unknown,
// the group must read to the end of its queue, and as far as it is known to have been. reads.go notes the reads.

// guard limits the commits without a mark. Files and exchanged tables have it, so it outlasts restarts and fail-overs.
// Records of commits do not. The zero value means that no guard is known.
type guard struct {
	read   int64 // since the move, the group has read all messages from its new offset up to here
	former int64 // the highest offset that a consumer may have from before the move; see unknown
}

// unknown is a bit in a former offset. It is set if a consumer may have a higher offset than the other bits say, and
// lies above all offsets, so that no read reaches such a value.
const unknown = 1 << 62

// higher combines two former offsets. What one node knows must outlast the doubt of another, or the guard of a short
// queue would end at each node of a cluster.
func higher(a, b int64) int64 { return max(a&^unknown, b&^unknown) | (a|b)&unknown }

// ended is a guard that has ended. Unlike the zero value, it wins against the older copies at other nodes.
var ended = guard{unlimited, unknown}

func (g guard) isActive() bool { return g.read < g.former }

// merge combines what two nodes know about the guard of one move.
func (g guard) merge(other guard) guard {
	return guard{max(g.read, other.read), higher(g.former, other.former)}
}

// fitted returns a guard for a result of [Consumers.limited].
func (c *Consumers) fitted(g guard, p position) guard {
	mayHaveLoss := p.epoch < c.lossIn // no node knows how far the consumer had read in the lost messages
	switch {
	case p.isMoved():
		if mayHaveLoss || !g.isActive() {
			g.former |= unknown
		}
		return guard{p.offset, higher(g.former, min(p.offset, unlimited-1)+1)}
	case p.limit != unlimited && mayHaveLoss:
		if !g.isActive() {
			g.read = p.limit
		}
		g.former |= unknown
	case !g.isActive():
		return g
	}
	if g.read = max(min(g.read, p.limit), p.offset); !g.isActive() {
		return ended
	}
	return g
}

// formerOffsetLocked returns the highest offset that a consumer of a slot may have, before the group is moved. That is
// above the offset of the group while the consumer has messages in work.
func (c *Consumers) formerOffsetLocked(s *slot) int64 {
	isUnknown := s.isElsewhere || s.reach == 0 && c.mayLackReads.Load()
	if isUnknown && !s.isMoved() { // the guard of a moved group has the offset from before that move
		return s.knownFormerOffset() | unknown
	}
	return s.knownFormerOffset()
}

// knownFormerOffset is formerOffsetLocked without the reads that this node has not seen.
func (s *slot) knownFormerOffset() int64 {
	former := higher(max(s.offset, 1), s.reach)
	if s.guard.isActive() {
		return higher(former, s.guard.former)
	}
	return former
}

// moveLocked is setLocked for a reset or a deletion.
func (c *Consumers) moveLocked(k consumer, queue int32, s *slot, next position) {
	s.guard = guard{former: c.formerOffsetLocked(s)}
	s.forgetReads()
	c.moves.Add(1)
	c.setLocked(k, queue, s, next)
}

// setGuardLocked changes the guard of a slot of the table, or fits it to the position.
func (c *Consumers) setGuardLocked(k consumer, queue int32, s *slot, g guard) {
	g = c.fitted(g, s.position)
	if g.isActive() && s.guard.isActive() && s.limit == unlimited && g.read > s.guard.read {
		g.read = c.signsLocked(k, queue, s, true).join(g.read)
		if g.former&unknown != 0 && c.isAtEndLocked(k, queue, g.read) {
			g.former &^= unknown
		}
		if !g.isActive() {
			g = ended
		}
	}
	switch {
	case g == s.guard:
		return
	case !g.isActive():
		s.dropSigns()
	case g.read < s.guard.read || !s.guard.isActive():
		s.dropSigns()
		c.moves.Add(1)
	}
	s.guard = g
	c.changedAtLocked(k.in(queue), s)
}

// isAtEndLocked reports whether an offset is the end of a master's queue. A slave may lack the later messages.
func (c *Consumers) isAtEndLocked(k consumer, queue int32, offset int64) bool {
	_, isBeyond := c.endBelowLocked(k, queue, offset+1)
	return isBeyond
}

// blocksLocked reports whether a commit without a mark may be that of a consumer which has not followed a move. A table
// without a node sees no reads, so it has only the limit of the position.
func (c *Consumers) blocksLocked(s *slot, offset int64) bool {
	if s.isMoved() || c.queues == nil {
		return s.ignores(offset)
	}
	return s.guard.isActive() && offset > s.guard.read
}

// A fail-over with a loss can take a new group with it, so no guard is left for its consumer. That looks like the first
// consumer of a group, and shows itself only by a commit of messages that it has not read in this log.

// mayBeLostLocked reports whether a commit without a mark is the first one for a slot of findLocked, and may be that of
// such a consumer.
func (c *Consumers) mayBeLostLocked(k consumer, queue int32, s *slot, exists bool, offset int64) bool {
	isUnknown := (!exists || s.hasOnlyBegun) && s.guard == guard{}
	if !isUnknown || !c.mayLackGroups || offset <= max(s.offset, s.reach) {
		return false
	}
	end, isKnown := c.endBelowLocked(k, queue, offset+1)
	return !isKnown || offset != end
}

// guardIfLostLocked gives such a group the guard that it lacks, and an offset. It reports whether the slot is in the
// table afterwards.
func (c *Consumers) guardIfLostLocked(k consumer, queue int32, s *slot, exists bool, offset int64) bool {
	if !c.mayBeLostLocked(k, queue, s, exists, offset) {
		return exists
	}
	if !exists {
		c.addLocked(k, queue, s)
	}
	c.setGuardLocked(k, queue, s, guard{s.reach, unknown})
	return true
}

// mergedGuardLocked returns the guard for the next position of a slot of findLocked. theirs is the position that
// another node has with a guard, after [Consumers.limited].
func (c *Consumers) mergedGuardLocked(s *slot, exists bool, next, theirs position, g guard) guard {
	isOfNext := func(p position) bool {
		isSameLog := p.epoch == next.epoch || max(p.epoch, next.epoch) <= c.epoch
		isSameQueue := p.generation == next.generation || !p.isMoved() && !next.isMoved()
		return p.stamp == next.stamp && isSameLog && isSameQueue
	}
	if !isOfNext(theirs) {
		g = guard{}
	} else if g != (guard{}) {
		g = c.fitted(g, theirs)
	}
	if exists && isOfNext(s.position) {
		return s.guard.merge(g)
	}
	// A record has no guard, and neither has the table of a node that knows none. They must not end this one.
	inherits := g == guard{} && s.guard.isActive() && !c.isLoading()
	if inherits && !next.isMoved() && next.offset >= s.offset {
		return s.guard
	}
	s.dropSigns()
	c.moves.Add(1)
	switch {
	case next.isMoved() && g.isActive():
		g.former = higher(g.former, s.knownFormerOffset())
	case inherits:
		g = guard{former: s.guard.former}
	}
	return g
}

// IsGuarded reports whether the commits of a group without marks depend on its reads.
func (c *Consumers) IsGuarded(key positions.Key) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	s, _ := c.readerLocked(consumerIn(key), key.Queue)
	return s != nil && s.guard.isActive()
}

// EndGuard ends the guard of a group whose consumer has returned, and must read at a node that reports no reads.
func (c *Consumers) EndGuard(key positions.Key) {
	k, queue := consumerIn(key), key.Queue
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.getLocked(k, queue); s != nil && s.limit == unlimited && s.guard.isActive() {
		c.setGuardLocked(k, queue, s, ended)
	}
}
