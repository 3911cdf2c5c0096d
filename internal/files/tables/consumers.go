package tables

import (
	"cmp"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/index"
	"github.com/warmlog/warmlog/internal/files/positions"
)

// Consumers is the progress of consumer groups, in memory. All methods may be called concurrently.
//
// Brokers with the same messages exchange their tables ([Consumers.Offsets], [Consumers.Merge]) in any order, and reach
// the same state. Each position has a stamp: the time when the group was reset or deleted last. A lower commit raises
// it, too. The later stamp wins and, within one, the higher offset. So ordinary commits need no synchronous clocks, and
// an old copy of a table changes nothing.
//
// A position also has the epoch in which its consumer was seen last. If that epoch was abandoned at some offset of the
// queue, the position is reduced to that offset, because other messages follow there: see [Consumers.ShowEpoch].
// A consumer that runs does not know this. [Consumers.Resume] tells it where to continue. Its commits count only as far
// as the group has read since, however late they come: see guard.go.
//
// Topics and groups can have any names: see [Key.Names].
type Consumers struct {
	now func() time.Time

	mu       sync.Mutex
	groups   map[consumer]map[int32]*slot // by queue id; guarded by mu
	byTopic  index.Sets[string, string]   // the groups of each topic in groups; guarded by mu
	byGroup  index.Sets[string, string]   // the topics of each group in groups; guarded by mu
	deleted  map[consumer]int64           // stamps of deletions, by topic or by group; guarded by mu
	former   map[consumer]former          // guarded by mu
	absent   map[positions.Key]*notes     // of groups without an offset in a queue; guarded by mu
	changes  int64                        // guarded by mu
	removals int64                        // of positions; guarded by mu
	changed  int64                        // ms since 1970 of the last change; guarded by mu
	results  int64                        // the highest that a position has had; guarded by mu
	rest     Members                      // guarded by mu
	version  DataVersion                  // guarded by mu
	rocketmq reported                     // guarded by mu
	recent   recent                       // guarded by mu

	epoch  int64            // guarded by mu
	epochs int64            // calls of NoteNewEpoch; guarded by mu
	lossIn int64            // the last epoch of Consumers.NoteLoss; guarded by mu
	ends   EpochEndFunc     // guarded by mu
	queues positions.Queues // nil unless the table belongs to a node; guarded by mu

	wake    func(positions.Key) // see SetWake; guarded by mu
	setback func(topic string)  // see SetSetback; guarded by mu

	mayLackGroups bool // see Consumers.NoteLostGroups; guarded by mu

	epochBegan time.Time    // when epoch was last set; guarded by mu
	moves      atomic.Int64 // grows when a consumer may have to return; changed with mu held
	// mayLackReads is set once a group may have read without a note in its slot: before the table was loaded, at
	// another node, or without its name.
	mayLackReads atomic.Bool

	// The changes since the table was loaded that the log of a node lacks. Both are guarded by mu.
	unrecorded          map[positions.Key]struct{}
	unrecordedDeletions map[consumer]struct{}
	deletedBy           map[consumer]int64 // positions.Deletion.Record of those in deleted, unless it is 0
}

// EpochEndFunc returns the offset of a queue at which an epoch ends; ok is false if the end is not known.
type EpochEndFunc func(topic string, queue int32, epoch int64) (offset int64, ok bool)

// NewConsumers returns a table with the content of a file, which may be nil.
func NewConsumers(from *Offsets) *Consumers {
	c := &Consumers{
		now: time.Now, groups: map[consumer]map[int32]*slot{}, deleted: map[consumer]int64{},
		former: map[consumer]former{}, unrecordedDeletions: map[consumer]struct{}{},
		absent: map[positions.Key]*notes{}, wake: func(positions.Key) {}, setback: func(string) {},
		deletedBy: map[consumer]int64{},
	}
	if from != nil {
		x, rest := splitExtension(from.Rest)
		c.version, c.rest, c.rocketmq = from.Version, rest, x.RocketMQ
		c.merge(from, &x, positions.Filters{})
		c.changes, c.changed = 0, 0
		clear(c.unrecordedDeletions)
	}
	c.unrecorded = map[positions.Key]struct{}{}
	return c
}

// isLoading reports whether NewConsumers is still merging its file.
func (c *Consumers) isLoading() bool { return c.unrecorded == nil }

// getLocked returns a position that counts in the present log, or nil. It applies new epochs and deletions of queues
// when the position is used first, because a broker can have very many positions, and few of them are in use.
func (c *Consumers) getLocked(k consumer, queue int32) *slot {
	s := c.groups[k][queue]
	if s == nil {
		return nil
	}
	if next := c.limited(k, queue, s.position); next.generation != s.generation {
		c.moveLocked(k, queue, s, next)
	} else if next != s.position || s.limit != unlimited { // an epoch with a loss may change only the guard
		c.setLocked(k, queue, s, next)
	}
	return s
}

// findLocked is getLocked, but returns the state of a group without an offset, too. That is not in the table.
func (c *Consumers) findLocked(k consumer, queue int32) (s *slot, exists bool) {
	if s := c.getLocked(k, queue); s != nil {
		return s, true
	}
	s = &slot{position: c.firstPositionLocked(k, queue)}
	if n := c.absent[k.in(queue)]; n != nil {
		s.notes = *n
	}
	if f, isFormer := c.formerLocked(k); isFormer {
		s.pulls, s.guard.former = f.pulls, cmp.Or(s.reach, unknown) // see deleteLocked
	}
	return s, false
}

// firstPositionLocked returns the position of a group without an offset.
func (c *Consumers) firstPositionLocked(k consumer, queue int32) position {
	p := position{epoch: c.epoch, stamp: c.deletedLocked(k), limit: unlimited}
	p.generation = c.newGenerationLocked(k, queue)
	if _, isFormer := c.formerLocked(k); isFormer {
		p.limit = replaced
	}
	return p
}

// addLocked adds a slot of findLocked to the table.
func (c *Consumers) addLocked(k consumer, queue int32, s *slot) {
	if c.groups[k] == nil {
		c.groups[k] = map[int32]*slot{}
		c.byTopic.Add(k.topic, k.group)
		c.byGroup.Add(k.group, k.topic)
		c.setback(k.topic)
	}
	c.groups[k][queue] = s
	c.results = max(c.results, s.results)
	delete(c.absent, k.in(queue))
	c.setGuardLocked(k, queue, s, s.guard)
	if c.mustReturnLocked(s.position) || s.guard.isActive() {
		c.moves.Add(1)
	}
	if s.isMoved() {
		c.wake(k.in(queue))
	}
	c.listUnrecordedLocked(k, queue, s)
	c.changedAtLocked(k.in(queue), s)
}

// setLocked changes the position in a slot of the table.
func (c *Consumers) setLocked(k consumer, queue int32, s *slot, next position) {
	c.setPositionLocked(k, queue, s, next)
	c.setGuardLocked(k, queue, s, s.guard)
}

// setPositionLocked is setLocked for a caller that sets the guard afterwards.
func (c *Consumers) setPositionLocked(k consumer, queue int32, s *slot, next position) {
	if next == s.position {
		return
	}
	isCommit := next.limit == s.limit && next.epoch == s.epoch && next.stamp == s.stamp
	if !isCommit && c.mustReturnLocked(next) {
		c.moves.Add(1)
	}
	if next.offset < s.offset {
		c.setback(k.topic)
	}
	if next.offset < s.offset || next.isMoved() {
		c.wake(k.in(queue))
	}
	s.hasOnlyBegun = s.hasOnlyBegun && next.offset == s.offset
	s.position = next
	c.results = max(c.results, s.results)
	c.listUnrecordedLocked(k, queue, s)
	c.changedAtLocked(k.in(queue), s)
}

// mustReturnLocked reports whether a position has a limit, or gets one at its next use.
func (c *Consumers) mustReturnLocked(p position) bool {
	return p.limit != unlimited || p.epoch < c.epoch
}

func (c *Consumers) removeLocked(k consumer, queue int32) {
	c.removals++
	delete(c.groups[k], queue)
	delete(c.unrecorded, k.in(queue))
	if len(c.groups[k]) == 0 {
		delete(c.groups, k)
		c.byTopic.Remove(k.topic, k.group)
		c.byGroup.Remove(k.group, k.topic)
	}
	c.changedLocked()
}

// Offset returns the next offset that a group consumes of a queue.
//
// In a table without a node, it also tells a consumer that never calls [Consumers.Resume] of a move. Its commits then
// count again: after a deletion at once, and else from two minutes after the reset or the new epoch on. A monitor uses
// [Consumers.Groups] or [Consumers.All], which have no such effect.
func (c *Consumers) Offset(topic, group string, queue int32) (offset int64, ok bool) {
	k := consumer{topic, group}
	c.mu.Lock()
	defer c.mu.Unlock()
	s, exists := c.readerLocked(k, queue)
	if s == nil {
		return 0, false
	}
	c.askWithoutNodeLocked(k, queue, s, exists)
	return s.offset, exists
}

// askWithoutNodeLocked notes a question for the offset. A node asks for its own purposes, and calls [Consumers.Ask] for
// its clients.
func (c *Consumers) askWithoutNodeLocked(k consumer, queue int32, s *slot, exists bool) {
	if c.queues == nil && s.limit != unlimited {
		c.signsLocked(k, queue, s, exists).wasAsked = true
	}
}

// peek is Offset for a caller that is no consumer.
func (c *Consumers) peek(k consumer, queue int32) (offset int64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.getLocked(k, queue); s != nil {
		return s.offset, true
	}
	return 0, false
}

// OffsetOrBegin is like [Consumers.Offset], but sets a missing offset to 0.
func (c *Consumers) OffsetOrBegin(topic, group string, queue int32) int64 {
	k := consumer{topic, group}
	c.mu.Lock()
	defer c.mu.Unlock()
	s, exists := c.findLocked(k, queue)
	if !exists {
		s.hasOnlyBegun = true
		c.addLocked(k, queue, s)
	}
	c.askWithoutNodeLocked(k, queue, s, true)
	return s.offset
}

// Groups returns the groups with progress on a queue, and the next offset that each consumes.
func (c *Consumers) Groups(topic string, queue int32) map[string]int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	groups := map[string]int64{}
	for group := range c.byTopic[topic] {
		if s := c.getLocked(consumer{topic, group}, queue); s != nil {
			groups[group] = s.offset
		}
	}
	return groups
}

// HasProgress reports whether a group has progress on any queue of a topic.
func (c *Consumers) HasProgress(topic, group string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.groups[consumer{topic, group}]) > 0
}

// GroupNames returns the groups with progress on any queue of a topic, in any order.
func (c *Consumers) GroupNames(topic string) (groups []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for group := range c.byTopic[topic] {
		if len(c.groups[consumer{topic, group}]) > 0 {
			groups = append(groups, group)
		}
	}
	return groups
}

// Topics returns the topics on which a group has progress, in any order.
func (c *Consumers) Topics(group string) (topics []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for topic := range c.byGroup[group] {
		if len(c.groups[consumer{topic, group}]) > 0 {
			topics = append(topics, topic)
		}
	}
	return topics
}

// IsReset reports whether a reset or a deletion of the queue has moved a group, and its consumer has not returned yet:
// see [Consumers.Resume].
func (c *Consumers) IsReset(topic, group string, queue int32) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.getLocked(consumer{topic, group}, queue)
	return s != nil && s.isMoved()
}

// Stamp returns a number that grows when an offset is reset, deleted, or replaced by a lower one. It is 0 without an offset.
func (c *Consumers) Stamp(topic, group string, queue int32) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.groups[consumer{topic, group}][queue]; s != nil {
		return s.stamp
	}
	return 0
}

// Epoch returns the epoch in which a group's consumer of a queue was seen last. ok is false if the group has no offset,
// or one from a file of RocketMQ.
func (c *Consumers) Epoch(topic, group string, queue int32) (epoch int64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.groups[consumer{topic, group}][queue]; s != nil {
		return s.epoch, s.epoch != unknownEpoch
	}
	return 0, false
}

// ShowEpoch sets the epoch in which the visible log ends. Positions of earlier epochs are reduced to the ends of these.
// Call it after [Consumers.NoteNewEpoch], and before a consumer reads or commits in the new epoch.
func (c *Consumers) ShowEpoch(epoch int64, ends EpochEndFunc) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.epoch, c.ends, c.epochBegan = epoch, ends, c.now()
	c.moves.Add(1)
	for _, queues := range c.groups {
		for _, s := range queues {
			if !s.isMoved() {
				s.limit = unlimited // the log can have been truncated below the earlier limit
			}
		}
	}
}

// limited returns a position that is in the present generation of its queue, and not beyond the end of its epoch.
func (c *Consumers) limited(k consumer, queue int32, p position) position {
	if generation := c.generationLocked(k, queue, p.generation); generation != p.generation {
		p = position{epoch: p.epoch, stamp: p.stamp, limit: replaced, generation: generation}
	}
	isLimited := p.limit < unlimited && !p.isMoved()
	if p.epoch >= c.epoch || isLimited || c.ends == nil {
		return p
	}
	if p.epoch == unknownEpoch {
		p.epoch = c.epoch
	} else if end, ok := c.ends(k.topic, queue, p.epoch); ok {
		if c.queues != nil && c.queues.LacksEnd(p.epoch) { // end is too high, and only the offset is known to be safe
			end = min(end, p.offset)
		}
		p.offset, p.limit = min(p.offset, end), min(p.limit, end)
	}
	return p
}

func (c *Consumers) generationLocked(k consumer, queue int32, known int64) int64 {
	if c.queues == nil {
		return known
	}
	return c.queues.Generation(k.topic, queue, known)
}

func (c *Consumers) newGenerationLocked(k consumer, queue int32) int64 {
	if c.queues == nil {
		return 0
	}
	return c.queues.NewGeneration(k.topic, queue)
}

// endBelowLocked reports whether an offset lies beyond the end of a master's queue, and returns that end.
func (c *Consumers) endBelowLocked(k consumer, queue int32, offset int64) (end int64, isBeyond bool) {
	if c.queues == nil {
		return 0, false
	}
	return c.queues.EndBelow(k.topic, queue, offset)
}

// Changes returns the number of changes since the table was created.
func (c *Consumers) Changes() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.changes
}

// All yields the offsets of all groups, in any order. Those of a group in a topic are adjacent. The loop may call the
// table.
func (c *Consumers) All() iter.Seq2[positions.Key, int64] {
	return func(yield func(positions.Key, int64) bool) {
		c.mu.Lock()
		all := c.listLocked()
		c.mu.Unlock()
		for _, p := range all {
			if offset, exists := c.peek(p.consumer, p.queue); exists && !yield(p.in(p.queue), offset) {
				return
			}
		}
	}
}

// placed is a position with its place in the table.
type placed struct {
	consumer
	queue int32
	position
	report
}

// listLocked returns a copy of all positions, for work that must not delay commits. Those of a consumer are adjacent.
func (c *Consumers) listLocked() []placed {
	all := make([]placed, 0, len(c.groups))
	for k, queues := range c.groups {
		for queue, s := range queues {
			all = append(all, placed{k, queue, s.position, report{s.guard, s.isNamed}})
		}
	}
	return all
}
