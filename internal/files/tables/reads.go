package tables

import (
	"strings"
	"time"

	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/files/trail"
)

// This file notes what groups read, for their guards (guard.go). There are three kinds of reads:
//
//   - One that names its group extends the guard at once.
//   - One at another node arrives with the table of that node, a moment later. Until then the consumer seems to have
//     left messages out, so this node waits for the report before it moves or refuses it.
//   - One without a group can be that of any reader. It goes into a trail, which only a commit turns into progress. It
//     does not count for a group that names itself, unless a caller has been told the group's offset since.

// notes are what this node has seen of the consumer of a queue. Only isNamed is in a file.
type notes struct {
	reach       int64 // the highest offset that its reads have led to
	isNamed     bool  // it has named its group in a read, at any node
	wasTold     bool  // since then, a caller has got the offset of the group, by a question or a refusal
	isElsewhere bool  // since then, it was sent to another node, or has made progress there
	signs       *signs

	hasOnlyBegun bool // this node has given the group its first offset, which has not changed since
}

// signs are the notes that hold only for the present guard.
type signs struct {
	id    signsID
	trail *trail.Trail // of the reads without a group, or nil

	// aheadFrom and aheadTo are the last reads that have begun beyond the guard. They count once it has reached them.
	aheadFrom, aheadTo int64
	early              int64     // the lowest commit that waits for the report of another node, or 0
	awaitedSince       time.Time // that report; zero: none is awaited

	wasAsked bool // for a table without a node: see Consumers.Offset
}

// signsID changes when the offsets of a queue may name other messages.
type signsID struct{ epochs, generation int64 }

// join returns how far a group has read if it has all messages below an offset.
func (m *signs) join(read int64) int64 {
	if m.aheadFrom <= read {
		read = max(read, m.aheadTo)
	}
	if m.trail != nil {
		m.trail.Add(0, read)
	}
	return read
}

// signsLocked returns the signs of a slot of findLocked.
func (c *Consumers) signsLocked(k consumer, queue int32, s *slot, exists bool) *signs {
	id := signsID{c.epochs, s.generation}
	if s.signs != nil { // the generation of a group without an offset also rises when segments expire
		id.generation = c.generationLocked(k, queue, s.signs.id.generation)
	}
	if s.signs == nil || s.signs.id != id {
		s.dropSigns()
		s.signs = &signs{id: id}
		c.keepNotesLocked(k.in(queue), s, exists)
	}
	return s.signs
}

func (n *notes) dropTrail() {
	if n.signs != nil && n.signs.trail != nil {
		n.signs.trail.Close()
		n.signs.trail = nil
	}
}

func (n *notes) dropSigns() {
	n.dropTrail()
	n.signs = nil
}

// forgetReads is called when the group is moved. The guard has its former offset from now on.
func (n *notes) forgetReads() {
	n.dropSigns()
	n.reach, n.isElsewhere = 0, false
}

// maxAbsentNotes limits the notes of groups without an offset, since callers may name any group and queue.
const maxAbsentNotes = 1 << 16

// absentNotesLocked returns the notes of a group for a queue in which it has no offset.
func (c *Consumers) absentNotesLocked(key positions.Key) *notes {
	if n := c.absent[key]; n != nil {
		return n
	}
	if len(c.absent) >= maxAbsentNotes {
		for _, n := range c.absent {
			n.dropTrail()
		}
		clear(c.absent)
		c.mayLackReads.Store(true)
	}
	key.Topic, key.Group = strings.Clone(key.Topic), strings.Clone(key.Group) // they can be parts of a large frame
	c.absent[key] = new(notes)
	return c.absent[key]
}

// keepNotesLocked is called after a change of the notes in a slot of findLocked.
func (c *Consumers) keepNotesLocked(key positions.Key, s *slot, exists bool) {
	if !exists {
		*c.absentNotesLocked(key) = s.notes
	}
}

// nameLocked notes that the consumer of a slot of findLocked has named its group.
func (c *Consumers) nameLocked(key positions.Key, s *slot, exists bool) {
	if !s.isNamed && exists {
		c.changedAtLocked(key, s)
	}
	s.isNamed, s.wasTold = true, false
	s.dropTrail()
	c.keepNotesLocked(key, s, exists)
}

// tellLocked notes that a caller gets the offset in a slot of findLocked, and may read on without naming the group.
func (c *Consumers) tellLocked(key positions.Key, s *slot, exists bool) {
	if !s.wasTold && s.guard.isActive() {
		c.moves.Add(1)
	}
	s.wasTold = true
	c.keepNotesLocked(key, s, exists)
}

// Ask returns the offset of a group to a caller that may continue there.
func (c *Consumers) Ask(key positions.Key) (offset int64, found bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s, exists := c.readerLocked(consumerIn(key), key.Queue)
	if s == nil {
		return 0, false
	}
	c.tellLocked(key, s, exists)
	return s.offset, exists
}

// maxReportDelay limits the wait for the reads at another node. A node sends even a large table every 5 s.
const maxReportDelay = 10 * time.Second

// awaitsReportLocked is called for a pull or a commit beyond the guard. It reports whether the consumer may have read
// the messages in between at another node.
func (c *Consumers) awaitsReportLocked(k consumer, queue int32, s *slot) bool {
	if !s.isElsewhere || s.isMoved() {
		return false
	}
	m := c.signsLocked(k, queue, s, true)
	if m.awaitedSince.IsZero() {
		m.awaitedSince = c.now()
	}
	return c.now().Sub(m.awaitedSince) < maxReportDelay
}

// noteElsewhere is called when the table of another node has shown progress of the consumer.
func (n *notes) noteElsewhere() {
	if n.isElsewhere = true; n.signs != nil {
		n.signs.awaitedSince = time.Time{}
	}
}

// ReadBy notes a read that names its group. g is the generation of its messages, and may be nil.
func (c *Consumers) ReadBy(key positions.Key, g *generation.Generation, r positions.Read) {
	k, queue := consumerIn(key), key.Queue
	c.mu.Lock()
	defer c.mu.Unlock()
	s, exists := c.readerLocked(k, queue)
	if s == nil {
		if r.To > 0 {
			n := c.absentNotesLocked(key)
			n.reach, n.isNamed, n.isElsewhere = higher(n.reach, r.To), true, r.Leaves
		}
		return
	}
	s.reach = higher(s.reach, r.To)
	c.nameLocked(key, s, exists)
	isPresent := !g.Ended()
	if !r.IsPull { // a pull has returned in Consumers.Pull
		c.setPullsLocked(k, s, exists, false)
		if isPresent && (r.From <= s.offset && s.offset <= r.To || !s.ignores(r.From)) {
			c.returnLocked(k, queue, s, exists)
			exists = true
		}
	}
	if exists {
		c.extendLocked(k, queue, s, r, isPresent && s.limit == unlimited)
	}
}

// extendLocked adds a read to the guard of a slot. counts is not set if the read may be from before the move.
func (c *Consumers) extendLocked(k consumer, queue int32, s *slot, r positions.Read, counts bool) {
	g := s.guard
	switch {
	case !g.isActive():
		s.isElsewhere = r.Leaves
		return
	case counts && r.From <= g.read:
		if s.isElsewhere = false; r.Leaves {
			s.noteElsewhere()
		}
		g.read = max(g.read, r.To)
	default:
		if m := c.signsLocked(k, queue, s, true); counts && m.aheadFrom <= r.From && r.From <= m.aheadTo {
			m.aheadTo = max(m.aheadTo, r.To)
		} else if counts {
			m.aheadFrom, m.aheadTo = r.From, r.To
		}
		g.former = higher(g.former, r.To)
	}
	c.setGuardLocked(k, queue, s, g)
}

// Passed notes that a group has got all messages below an offset in a way that is known to follow its moves, as pops
// do. Call it after [Consumers.Resume].
func (c *Consumers) Passed(key positions.Key, offset int64) {
	k, queue := consumerIn(key), key.Queue
	c.mu.Lock()
	defer c.mu.Unlock()
	s, exists := c.findLocked(k, queue)
	s.reach = higher(s.reach, offset)
	if c.keepNotesLocked(key, s, exists); exists {
		c.passLocked(k, queue, s, offset)
	}
}

func (c *Consumers) passLocked(k consumer, queue int32, s *slot, offset int64) {
	if s.guard.isActive() && s.limit == unlimited {
		c.setGuardLocked(k, queue, s, s.guard.merge(guard{read: offset}))
	}
}

// Read notes that a reader without a group gets the messages between two offsets. It takes no lock unless a guard
// has begun or ended since the last read of that generation.
func (c *Consumers) Read(read *generation.Generation, from, to int64) {
	if !c.mayLackReads.Load() {
		c.mayLackReads.Store(true)
	}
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

// trailsLocked returns the trails of the guarded groups for which the reads of a queue without a group count.
func (c *Consumers) trailsLocked(topic string, queue int32) (trails []*trail.Trail) {
	add := func(k consumer) {
		s, exists := c.readerLocked(k, queue)
		if s == nil || !s.guard.isActive() || s.isNamed && !s.wasTold {
			return
		}
		m := c.signsLocked(k, queue, s, exists)
		if m.trail == nil {
			m.trail = trail.New(s.guard.read)
		}
		trails = append(trails, m.trail)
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

// returnPeriod is the time after a reset or a new epoch in which a table without a node expects stale commits.
const returnPeriod = 2 * time.Minute

// hasReadLocked reports whether the group of a slot of findLocked has read up to a commit that its guard blocks,
// without naming itself. A table without a node sees no reads, so there the question for the offset must do.
func (c *Consumers) hasReadLocked(k consumer, queue int32, s *slot, exists bool, offset int64) bool {
	switch m := c.signsLocked(k, queue, s, exists); {
	case offset <= s.offset: // it would only undo a reset
		return false
	case c.queues != nil:
		return m.trail != nil && m.trail.End() >= min(offset, s.guard.former)
	case !m.wasAsked || s.pulls:
		return false
	}
	isRecentReset := s.limit == reset && c.now().Sub(time.UnixMilli(s.stamp)) < returnPeriod
	return s.limit == replaced || !isRecentReset && c.now().Sub(c.epochBegan) >= returnPeriod
}
