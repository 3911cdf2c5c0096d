package tables

import (
	"time"

	"github.com/warmlog/warmlog/internal/files/positions"
)

// Commit sets the offset that a consumer has committed. It can be lower than before, as in RocketMQ. It is ignored if
// the group was moved, and has not read that far since: see guard.go, and [Consumers.Offset] without a node.
//
// Commit returns false for a negative queue or offset. It also does if it ignores the commit of a consumer that does
// not call [Consumers.Resume], and so would never learn of that.
func (c *Consumers) Commit(topic, group string, queue int32, offset int64) bool {
	if queue < 0 || offset < 0 {
		return false
	}
	outcome, _ := c.TryCommit(consumer{topic, group}.in(queue), offset, true)
	return outcome == positions.Taken || outcome == positions.Overtaken
}

// TryCommit is [Consumers.Commit] with its outcome. It also returns the offset of the group, or for Beyond the end of
// the queue.
func (c *Consumers) TryCommit(key positions.Key, offset int64, mayAdd bool) (_ positions.Outcome, at int64) {
	k, queue := consumerIn(key), key.Queue
	c.mu.Lock()
	defer c.mu.Unlock()
	s, exists := c.findLocked(k, queue)
	if !exists && !mayAdd {
		return positions.Absent, 0
	}
	exists = c.guardIfLostLocked(k, queue, s, exists, offset)
	if c.blocksLocked(s, offset) {
		return c.commitBlockedLocked(k, queue, s, exists, offset)
	}
	return c.tryCommitLocked(k, queue, s, exists, s.committed(offset, c.epoch))
}

// Advance is Commit for a batch that was read with a mark. It is Overtaken if that is outdated, or if the group is
// no longer within the batch.
func (c *Consumers) Advance(key positions.Key, from positions.Mark, to int64) (_ positions.Outcome, at int64) {
	k, queue := consumerIn(key), key.Queue
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.getLocked(k, queue)
	switch {
	case s == nil:
		return positions.Absent, 0
	case s.offset < from.Offset || s.offset >= to || s.ignores(to):
		return positions.Overtaken, s.offset
	}
	// The consumer at another node may have followed a move since, so that the position no longer shows it.
	read := positions.Claim{Mark: from}
	read.Offset = to
	if _, isOutdated := c.placeLocked(key, s, &read); isOutdated {
		return positions.Overtaken, s.offset
	}
	return c.tryCommitLocked(k, queue, s, true, s.committed(to, c.epoch))
}

// tryCommitLocked gives a slot of findLocked its next position, unless the queue ends before that.
func (c *Consumers) tryCommitLocked(
	k consumer, queue int32, s *slot, exists bool, next position,
) (_ positions.Outcome, at int64) {
	end, isBeyond := c.endBelowLocked(k, queue, next.offset)
	switch {
	case !isBeyond:
		c.commitLocked(k, queue, s, exists, next)
		return positions.Taken, next.offset
	case c.generationLocked(k, queue, s.generation) != s.generation: // the queue was deleted since findLocked
		return positions.Overtaken, 0
	}
	return positions.Beyond, end
}

// ignores reports whether a commit may be that of a consumer which has not followed a move of its group.
func (p position) ignores(offset int64) bool {
	if p.limit == replaced {
		return offset > p.offset
	}
	return offset > p.limit
}

// committed returns the position after a commit that counts.
func (p position) committed(offset, epoch int64) position {
	if p.limit == unlimited || p.ignores(offset) {
		return p.at(offset, epoch)
	}
	p.offset = offset // the consumer may still read the earlier messages elsewhere
	return p
}

// commitBlockedLocked handles a commit for which blocksLocked holds in a slot of findLocked.
func (c *Consumers) commitBlockedLocked(
	k consumer, queue int32, s *slot, exists bool, offset int64,
) (_ positions.Outcome, at int64) {
	// The first commit in a new epoch or after a restart can follow a pull that this table has not seen.
	mayHavePulled := s.limit != unlimited || s.isNamed && s.reach == 0
	isFirst := !s.isMoved() && s.toldIn != c.epochs && mayHavePulled
	s.toldIn = c.epochs
	if end, isBeyond := c.endBelowLocked(k, queue, offset); isBeyond && s.limit == unlimited {
		return positions.Beyond, end
	} else if isBeyond { // any read there reports that
		return positions.Overtaken, s.offset
	}
	switch {
	case c.hasReadLocked(k, queue, s, exists, offset):
		s.pulls = false
		c.commitLocked(k, queue, s, exists, s.at(offset, c.epoch))
		if s.signs != nil && s.signs.trail != nil {
			c.passLocked(k, queue, s, s.signs.trail.End())
		}
		return positions.Taken, offset
	case s.limit == unlimited && c.awaitsReportLocked(k, queue, s):
		c.commitEarlyLocked(k, queue, s, offset)
		return positions.Overtaken, s.offset
	case s.pulls, isFirst, offset == s.offset, s.signs.wasAsked:
		return positions.Overtaken, s.offset
	}
	c.tellLocked(k.in(queue), s, exists)
	return positions.Moved, s.offset
}

// commitEarlyLocked handles a commit that is ahead of the reports of another node. Each commit of a fast consumer is,
// so it makes room for an earlier one that the reports have reached since.
func (c *Consumers) commitEarlyLocked(k consumer, queue int32, s *slot, offset int64) {
	early := s.signs.early
	if early > s.guard.read {
		s.signs.early = min(early, offset)
		return
	}
	if s.signs.early = offset; early > s.offset {
		c.commitLocked(k, queue, s, true, s.at(early, c.epoch))
	}
}

// IsAdministered reports whether the commit of a client that is no consumer must be a reset: the guard of the group
// would block it, or a running consumer would undo it. A consumer that has lost its connection looks like such a client
// until it has shown itself. So for a time after the epoch has begun, a move from before then still blocks the commit.
func (c *Consumers) IsAdministered(key positions.Key, offset int64, reconnectTime time.Duration) bool {
	k, queue := consumerIn(key), key.Queue
	c.mu.Lock()
	defer c.mu.Unlock()
	s, exists := c.findLocked(k, queue)
	if _, isBeyond := c.endBelowLocked(k, queue, offset); isBeyond {
		return false
	}
	if !c.blocksLocked(s, offset) && !c.mayBeLostLocked(k, queue, s, exists, offset) {
		return s.pulls || offset < max(s.offset, s.reach)
	}
	isLaterMove := s.limit == replaced || s.stamp >= c.epochBegan.UnixMilli()
	return offset != s.offset && (isLaterMove || c.now().Sub(c.epochBegan) >= reconnectTime)
}

// Propose returns the entry after a commit from one offset to another, and moves no group. Unless the outcome is
// Taken, the offset of the entry is that which Commit returns. isProven is set if the consumer has the message that
// the queue has before to, so that it needs no pull. isMarked is set if it has a valid mark, so that no guard applies.
func (c *Consumers) Propose(
	key positions.Key, from, to int64, isProven, isMarked bool,
) (positions.Entry, positions.Outcome) {
	k, queue := consumerIn(key), key.Queue
	c.mu.Lock()
	defer c.mu.Unlock()
	s, exists := c.findLocked(k, queue)
	if !isProven && !isMarked {
		exists = c.guardIfLostLocked(k, queue, s, exists, to)
	}
	isBlocked := !isProven && c.blocksLocked(s, to) && (!isMarked || s.ignores(to))
	if exists && s.offset != from || isBlocked && !c.hasReadLocked(k, queue, s, exists, to) {
		c.tellLocked(key, s, exists)
		return s.entry(k, queue), positions.Moved
	}
	if end, isBeyond := c.endBelowLocked(k, queue, to); isBeyond {
		return positions.Entry{Offset: end}, positions.Beyond
	}
	next := s.committed(to, c.epoch)
	if isProven {
		next = s.at(to, c.epoch)
	}
	return c.stampedLocked(k, queue, s, exists, next).entry(k, queue), positions.Taken
}

// commitLocked gives a slot of findLocked its next position.
func (c *Consumers) commitLocked(k consumer, queue int32, s *slot, exists bool, next position) {
	c.storeLocked(k, queue, s, exists, c.stampedLocked(k, queue, s, exists, next))
}

// storeLocked is commitLocked for a position that has its stamp.
func (c *Consumers) storeLocked(k consumer, queue int32, s *slot, exists bool, next position) {
	if exists {
		c.setLocked(k, queue, s, next)
		return
	}
	s.position = next
	c.addLocked(k, queue, s)
}

// stampedLocked returns the next position of a slot with its stamp. That rises if the group goes back, which includes
// the return to the beginning of a deleted queue: a table that knows no generations still has the old offset then.
func (c *Consumers) stampedLocked(k consumer, queue int32, s *slot, exists bool, next position) position {
	next.stamp = max(s.stamp, c.deletedLocked(k))
	hasReturned := exists && s.limit == replaced && next.limit != replaced
	switch {
	case next.offset < s.offset && c.queues != nil:
		next.stamp++ // the time would overrule an earlier reset that this node has not received
		s.loweredAt = c.now().UnixMilli()
	case next.offset < s.offset || hasReturned:
		next.stamp = c.stampAfter(next.stamp)
	}
	next.generation = c.nextGenerationLocked(k, queue, s, exists, next)
	return next
}

// nextGenerationLocked returns the generation for the next position of a slot of findLocked.
//
// A new position has a generation that includes all deletions below the log, whether or not there was one. But in a
// replaced position, a merge takes the generation as proof of a deletion there, and drops the offsets from before it.
// So such a position names only a deletion that the log shows, and gets the other generation when its move ends.
func (c *Consumers) nextGenerationLocked(k consumer, queue int32, s *slot, exists bool, next position) int64 {
	switch {
	case s.limit != replaced:
	case next.limit != replaced:
		present := c.newGenerationLocked(k, queue)
		if c.generationLocked(k, queue, s.generation) == s.generation { // else the queue was deleted since findLocked
			return max(present, s.generation)
		}
	case !exists:
		return c.generationLocked(k, queue, 0)
	}
	return s.generation
}

// stampAfter returns the present time as a stamp that is later than another one.
func (c *Consumers) stampAfter(last int64) int64 { return max(c.now().UnixMilli(), last+1) }

// Resume is called when a consumer reads a queue from an offset on. It returns the offset at which the consumer must
// continue. That is another one if the group was reset, or if the consumer has had records of an abandoned epoch or a
// deleted topic. It stays so until the consumer has returned, because an answer can be lost, and clients commit their
// old offsets for some more seconds. Afterwards the consumer is still moved if it leaves messages out: see guard.go.
func (c *Consumers) Resume(topic, group string, queue int32, offset int64) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	k := consumer{topic, group}
	s, exists := c.readerLocked(k, queue)
	next, _ := c.resumeLocked(k, queue, s, exists, offset)
	return next
}

// resumeLocked is Resume for a result of readerLocked. isAhead is set if the consumer may go on beyond its guard.
func (c *Consumers) resumeLocked(
	k consumer, queue int32, s *slot, exists bool, offset int64,
) (next int64, isAhead bool) {
	if s == nil {
		return offset, false
	}
	if offset != s.offset && s.ignores(offset) {
		c.notePullLocked(k, queue, s, exists, false)
		return s.offset, false
	}
	// No commit beyond the guard would ever count, so the consumer must read the messages in between.
	isAhead = offset != s.offset && c.blocksLocked(s, offset) && !c.isAtEndLocked(k, queue, s.guard.read)
	if isAhead && !c.awaitsReportLocked(k, queue, s) {
		s.pulls = true
		return s.offset, false
	}
	c.notePullLocked(k, queue, s, exists, true)
	return offset, isAhead
}

// notePullLocked notes that the consumer of a slot of readerLocked pulls, and whether it is at a valid offset.
func (c *Consumers) notePullLocked(k consumer, queue int32, s *slot, exists, hasReturned bool) {
	c.setPullsLocked(k, s, exists, true)
	if c.nameLocked(k.in(queue), s, exists); hasReturned {
		c.returnLocked(k, queue, s, exists)
	}
}

// setPullsLocked notes whether the consumer of a slot of readerLocked learns of a move from its next read.
func (c *Consumers) setPullsLocked(k consumer, s *slot, exists, pulls bool) {
	if s.pulls = pulls; !exists {
		c.former[k] = former{c.former[k].stamp, pulls}
	}
}

// Continue is Pull for a consumer that reads at the offset of its group.
func (c *Consumers) Continue(key positions.Key) positions.Progress {
	k, queue := consumerIn(key), key.Queue
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.getLocked(k, queue)
	if s == nil {
		return positions.Progress{}
	}
	c.notePullLocked(k, queue, s, true, true)
	return s.progress(s.offset, true)
}

// readerLocked is findLocked, but returns nil for a group without an offset that can read anywhere.
func (c *Consumers) readerLocked(k consumer, queue int32) (s *slot, exists bool) {
	if s := c.getLocked(k, queue); s != nil {
		return s, true
	}
	if _, isFormer := c.formerLocked(k); !isFormer || queue < 0 {
		return nil, false
	}
	return c.findLocked(k, queue)
}

// returnLocked notes that the consumer of a slot reads the present log.
func (c *Consumers) returnLocked(k consumer, queue int32, s *slot, exists bool) {
	if c.mustReturnLocked(s.position) {
		c.commitLocked(k, queue, s, exists, s.at(s.offset, c.epoch))
	}
}

// Begin gives a group whose consumer pulls an offset, if it has none.
func (c *Consumers) Begin(key positions.Key, offset int64) {
	k, queue := consumerIn(key), key.Queue
	c.mu.Lock()
	defer c.mu.Unlock()
	if s, exists := c.findLocked(k, queue); !exists {
		s.pulls, s.hasOnlyBegun = true, true
		c.commitLocked(k, queue, s, false, s.at(offset, c.epoch))
	}
}

// BeginAll is Begin for several queues of one group and topic. It adds all entries if the group has no offset in
// the topic, and else none. It ignores their stamps.
func (c *Consumers) BeginAll(entries []positions.Entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(entries) == 0 || len(c.groups[consumerIn(entries[0].Key)]) > 0 {
		return
	}
	for _, e := range entries {
		k := consumerIn(e.Key)
		e.Stamp = c.deletedLocked(k)
		c.addLocked(k, e.Queue, &slot{position: positionOf(e), pulls: true, notes: notes{hasOnlyBegun: true}})
	}
}

// Reset sets an offset on behalf of an operator. All brokers accept it even if it is lower, and [Consumers.Resume]
// sends a running consumer there. Reset returns false for a negative queue or offset.
func (c *Consumers) Reset(topic, group string, queue int32, offset int64) bool {
	if queue < 0 || offset < 0 {
		return false
	}
	k := consumer{topic, group}
	c.mu.Lock()
	defer c.mu.Unlock()
	s, exists := c.findLocked(k, queue)
	next := s.at(offset, c.epoch)
	next.stamp, next.limit = c.stampAfter(max(s.stamp, c.deletedLocked(k))), reset
	next.generation = c.nextGenerationLocked(k, queue, s, exists, next)
	if !exists {
		c.addLocked(k, queue, s)
	}
	c.moveLocked(k, queue, s, next)
	return true
}
