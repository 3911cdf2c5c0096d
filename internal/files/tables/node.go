package tables

import "github.com/warmlog/warmlog/internal/files/positions"

// SetQueues connects the table with a log.
func (c *Consumers) SetQueues(q positions.Queues) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queues = q
}

// SetWake sets a function that is called whenever a group is moved or goes back in a queue, from whatever source.
// It is called with the lock of the table held.
func (c *Consumers) SetWake(wake func(positions.Key)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wake = wake
}

// SetSetback sets a function that is called like that of SetWake, whenever a group gets its first offset in a
// topic, or a lower one.
func (c *Consumers) SetSetback(setback func(topic string)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.setback = setback
}

// NoteNewEpoch is called when the log has got a new epoch, which it may still hide. The earlier reads that no guard
// has yet may concern other messages, so they no longer make a commit count.
func (c *Consumers) NoteNewEpoch() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.epochs++
	c.moves.Add(1)
}

// NoteLoss is called with the last epoch before which the log may have lost messages that consumers have read.
func (c *Consumers) NoteLoss(epoch int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lossIn = epoch
}

// NoteLostGroups sets whether a fail-over may have lost whole groups together with their messages.
func (c *Consumers) NoteLostGroups(mayBeLost bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mayLackGroups = mayBeLost
}

// File is [Consumers.Offsets] for a table that belongs to a log.
func (c *Consumers) File(source positions.Source) *Offsets { return c.offsets(&source) }

// Source returns the source in a file, or nil. isOwn is false if RocketMQ has written the file.
func (o *Offsets) Source() (_ *positions.Source, isOwn bool) {
	x, _ := splitExtension(o.Rest)
	return x.Source, x.Positions != nil
}

// MergeFiltered is [Consumers.Merge] with filters, which depend on the source of the file.
func (c *Consumers) MergeFiltered(
	from *Offsets, filtersFor func(*positions.Source) positions.Filters,
) (moved []string) {
	x, _ := splitExtension(from.Rest)
	filters := filtersFor(x.Source)
	if filters.Seen != nil {
		for key, queues := range from.Table {
			k, all := consumerOf(key), x.Positions[key]
			for queue, offset := range queues {
				filters.Seen(all[queue].entry(k.in(queue), offset))
			}
		}
	}
	if x.Positions != nil {
		return c.merge(from, &x, filters).list()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mergeRocketMQLocked(from, nil, c.queues != nil)
	return nil
}

// ResultsAbove returns the highest Results of a group's entries in a topic, if that is above a physical offset.
func (c *Consumers) ResultsAbove(topic, group string, physical int64) (highest int64, isAbove bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.results <= physical { // a pull of many queues asks for each of them
		return 0, false
	}
	for _, s := range c.groups[consumer{topic, group}] {
		highest = max(highest, s.results)
	}
	return highest, highest > physical
}

// IsFormer reports whether a group has had offsets in a topic when that was deleted.
func (c *Consumers) IsFormer(topic, group string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, isFormer := c.formerLocked(consumer{topic, group})
	return isFormer
}

// NextDeletion returns the stamp that deletes the present entries of a topic, or of a group if topic is empty.
func (c *Consumers) NextDeletion(topic, group string) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nextDeletionLocked(consumer{topic, group})
}

// WithdrawDeletions takes back the deletions whose records end above a physical offset, with the entries since. It
// reports whether there were any.
func (c *Consumers) WithdrawDeletions(end int64) (found bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for which, record := range c.deletedBy {
		if record > end {
			c.withdrawLocked(which)
			found = true
		}
	}
	return found
}

// Apply merges changes that are in the log. It returns the groups as Merge does.
func (c *Consumers) Apply(changes positions.Changes, filter positions.Filter) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, d := range changes.Deletions {
		if which := (consumer{d.Topic, d.Group}); d.Stamp > c.deleted[which] {
			c.deleteByLocked(d)
			delete(c.unrecordedDeletions, which)
		}
	}
	c.limitDeletedLocked()
	var moved movedGroups
	for _, e := range changes.Entries {
		k := consumerIn(e.Key)
		c.mergeLocked(e, nil, filter, &moved)
		if s := c.groups[k][e.Queue]; s != nil && s.entry(k, e.Queue) == e {
			c.setRecordedLocked(e.Key, s)
		}
	}
	return moved.list()
}

// Find returns the entries for which match returns true.
func (c *Consumers) Find(match func(positions.Entry) bool) (found []positions.Entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for k, queues := range c.groups {
		for queue, s := range queues {
			if e := s.entry(k, queue); match(e) {
				found = append(found, e)
			}
		}
	}
	return found
}

// Replace replaces an entry, or removes it if next is nil. It does nothing if the entry has changed since Find.
func (c *Consumers) Replace(found positions.Entry, next *positions.Entry) bool {
	k, queue := consumerIn(found.Key), found.Queue
	c.mu.Lock()
	defer c.mu.Unlock()
	switch s := c.groups[k][queue]; {
	case s == nil || s.entry(k, queue) != found:
		return false
	case next == nil || next.Stamp < c.deletedLocked(k):
		c.removeLocked(k, queue)
	default:
		if s.guard.isActive() {
			s.guard.read = 0 // the later reads may be of other messages
		}
		s.dropSigns()
		c.setLocked(k, queue, s, positionOf(*next))
	}
	return true
}

// Fit moves the groups in deleted queues back to 0, and those of earlier epochs back to the ends of these.
// Otherwise that happens at the next use of each.
func (c *Consumers) Fit() {
	c.mu.Lock()
	c.followDeletionsLocked()
	epoch := c.epoch
	c.mu.Unlock()
	for _, e := range c.Find(func(e positions.Entry) bool { return e.Epoch < epoch }) {
		c.peek(consumerIn(e.Key), e.Queue) // may read the queue, so it holds the lock for only one
	}
}

func (c *Consumers) followDeletionsLocked() {
	if c.queues == nil {
		return
	}
	for k, queues := range c.groups {
		for queue, s := range queues {
			if c.generationLocked(k, queue, s.generation) != s.generation {
				c.getLocked(k, queue)
			}
		}
	}
}
