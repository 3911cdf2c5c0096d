package tables

import (
	"time"

	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/files/trail"
)

// After a reset, a new epoch or a deletion, a consumer that goes on from its old offset would skip messages with its
// next commit. A mark settles that (mark.go), and a consumer that names its group in its reads shows where it is
// (Consumers.Resume). For the others a commit is only a number. This file decides on their commits, by two things that
// a broker sees: requests for the offset of the group, and reads without a group. Neither proves anything alone,
// because a monitor also asks for the offset, and a reader may belong to another group. These rules are guesses, so
// add no further case.

// returnPeriod is the time after a move in which a running consumer shows itself by a read. Weak signs that the
// consumer has returned count only afterwards.
const returnPeriod = 2 * time.Minute

// notes are what a broker has seen of a consumer that has not returned yet. They are in no file: after a restart, the
// consumer asks or reads again.
type notes struct {
	had   int64  // the highest offset from which the group was moved back, or 0
	signs *signs // nil until it is needed
}

// signs suggest that a consumer knows of the last move of its group.
type signs struct {
	id        moveID
	trail     *trail.Trail // from the first message that the consumer may lack; marked when its offset was given out
	wasAsked  bool         // a caller has asked for the offset
	isTrusted bool         // that caller was a consumer of the group
	// wasRefused is set once a commit has failed for this move.
	wasRefused bool
}

// moveID changes with each move, and so ends the signs of the one before.
type moveID struct{ epochs, limit, start, generation, stamp int64 }

// start returns the first offset of which a consumer that must return may have had another message, or none.
func (p position) start() int64 {
	if p.isMoved() {
		return p.offset
	}
	return p.limit
}

// maxAbsentNotes limits the notes of former groups, since callers may name any queue.
const maxAbsentNotes = 1 << 16

// signsLocked returns the signs for a slot of findLocked that has a limit.
func (c *Consumers) signsLocked(k consumer, queue int32, s *slot, exists bool) *signs {
	id := moveID{c.epochs, s.limit, s.start(), s.generation, 0}
	if s.signs != nil { // the generation of a group without an offset also rises when segments expire
		id.generation = c.generationLocked(k, queue, s.signs.id.generation)
	}
	// A node deletes the queues first and then the offsets. That is one move, which the generation identifies.
	if s.limit == reset || s.limit == replaced && c.queues == nil {
		id.stamp = s.stamp
	}
	if s.signs != nil && s.signs.id == id {
		return s.signs
	}
	s.dropSigns()
	s.signs = &signs{id: id, trail: trail.New(id.start)}
	if !exists {
		c.keepNotesLocked(k.in(queue), s.notes)
	}
	return s.signs
}

// keepNotesLocked stores the notes of a former group for a queue in which it has no offset.
func (c *Consumers) keepNotesLocked(key positions.Key, n notes) {
	if len(c.absent) >= maxAbsentNotes {
		clear(c.absent)
	}
	c.absent[key] = n
}

func (n *notes) dropSigns() {
	if n.signs != nil {
		n.signs.trail.Close()
		n.signs = nil
	}
}

// forget is called when the consumer has returned.
func (n *notes) forget() {
	n.dropSigns()
	n.had = 0
}

// moveBackLocked is setLocked for a position that the consumer has not chosen.
func (c *Consumers) moveBackLocked(k consumer, queue int32, s *slot, next position) {
	if next.offset < s.offset {
		s.had = max(s.had, s.offset)
	}
	c.setLocked(k, queue, s, next)
}

// verdict is the decision on a commit.
type verdict uint8

const (
	stale    verdict = iota
	doubtful         // it would be valid after the returnPeriod
	valid
)

// judgeLocked decides on a commit that a slot of findLocked ignores by its limit.
func (c *Consumers) judgeLocked(k consumer, queue int32, s *slot, exists bool, offset int64) verdict {
	m := c.signsLocked(k, queue, s, exists)
	isRead, hasLoss := offset <= m.trail.End(), s.isMoved() || s.had > s.limit
	switch {
	case offset <= s.start(): // it would only undo a reset
		return stale
	case m.isTrusted, offset <= m.trail.MarkedEnd(): // the offset was given out, and then all up to here was read
		return valid
	case s.pulls: // the consumer returns by its next pull
		return stale
	case offset == m.trail.End(): // a reader that has left nothing out is exactly here
		return valid
	case !isRead && !m.wasAsked:
		return stale
	case c.queues == nil && s.limit == replaced: // without a node no read is visible, so the question must do
		return valid
	case c.queues == nil:
		return c.judgeByTimeLocked(s)
	case offset < s.had && (isRead || m.wasRefused): // the consumer has gone back
		return valid
	case hasLoss:
		return stale
	case !isRead && (m.trail.HasJump() || s.epoch < c.lossIn): // the question may have been that of a monitor
		return stale
	}
	return c.judgeByTimeLocked(s)
}

func (c *Consumers) judgeByTimeLocked(s *slot) verdict {
	now := c.now()
	isRecentReset := s.limit == reset && now.Sub(time.UnixMilli(s.stamp)) < returnPeriod
	if isRecentReset || now.Sub(c.epochBegan) < returnPeriod {
		return doubtful
	}
	return valid
}

// tellLocked notes that a caller gets the offset in a slot of findLocked. It returns nil if that has no limit.
func (c *Consumers) tellLocked(k consumer, queue int32, s *slot, exists bool) *signs {
	if s.limit == unlimited || queue < 0 {
		return nil
	}
	m := c.signsLocked(k, queue, s, exists)
	m.trail.Mark()
	return m
}

// askLocked is tellLocked for a caller that has asked for the offset.
func (c *Consumers) askLocked(k consumer, queue int32, s *slot, exists, isConsumer bool) {
	if m := c.tellLocked(k, queue, s, exists); m != nil {
		m.wasAsked, m.isTrusted = true, m.isTrusted || isConsumer
	}
}

// distrustLocked is called when the consumer reads at its old offset. So the signs up to now were those of others.
func (c *Consumers) distrustLocked(k consumer, queue int32, s *slot, exists bool) {
	m := c.signsLocked(k, queue, s, exists)
	m.wasAsked, m.isTrusted = false, false
	m.trail.Discard()
}

// Ask returns the offset of a group to a caller that may continue there. isConsumer is set if that is known.
func (c *Consumers) Ask(key positions.Key, isConsumer bool) (offset int64, found bool) {
	k, queue := consumerIn(key), key.Queue
	c.mu.Lock()
	defer c.mu.Unlock()
	s, exists := c.readerLocked(k, queue)
	if s == nil {
		return 0, false
	}
	c.askLocked(k, queue, s, exists, isConsumer)
	return s.offset, exists
}

// Blocks reports whether only a move keeps a commit from changing the offset. It then also returns that move, which
// is NotMoved for a new epoch, and the time since the table has entered its epoch.
func (c *Consumers) Blocks(key positions.Key, offset int64) (isBlocked bool, _ positions.Move, epochAge time.Duration) {
	k, queue := consumerIn(key), key.Queue
	c.mu.Lock()
	defer c.mu.Unlock()
	s, _ := c.readerLocked(k, queue)
	if s == nil || !s.ignores(offset) || offset == s.offset {
		return false, positions.NotMoved, 0
	}
	_, isBeyond := c.endBelowLocked(k, queue, offset)
	return !isBeyond, s.move(), c.now().Sub(c.epochBegan)
}

// Read notes that a reader without a group gets the messages between two offsets. It takes no lock unless a group
// was moved or has returned since the last read of that generation.
func (c *Consumers) Read(read *generation.Generation, from, to int64) {
	if read.Ended() || read.Watch().Add(c.moves.Load(), from, to) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	trails := c.trailsLocked(read.Queue())
	if !read.Ended() { // otherwise the trails may be for later messages
		read.Watch().Set(c.moves.Load(), trails, from, to)
	}
}

// trailsLocked returns the trails of the groups whose consumers must return in a queue.
func (c *Consumers) trailsLocked(topic string, queue int32) (trails []*trail.Trail) {
	add := func(k consumer) {
		if s, exists := c.readerLocked(k, queue); s != nil && s.limit != unlimited {
			trails = append(trails, c.signsLocked(k, queue, s, exists).trail)
		}
	}
	for group := range c.byTopic[topic] {
		add(consumer{topic, group})
	}
	if c.deleted[consumer{topic: topic}] == 0 {
		return trails
	}
	for k := range c.former {
		if k.topic == topic && len(c.groups[k]) == 0 {
			add(k)
		}
	}
	return trails
}
