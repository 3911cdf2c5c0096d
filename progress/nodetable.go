package progress

import "github.com/warmlog/warmlog/internal/files/positions"

// nodeTable has the methods of a table that only a node calls. [positions.Table] describes them.
type nodeTable struct{ *Consumers }

// access makes the nodeTable of a table available to this module.
type access = positions.Access[*Offsets]

func (c nodeTable) SetQueues(q positions.Queues) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queues = q
}

func (c nodeTable) SetWake(wake func(positions.Key)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wake = wake
}

func (c nodeTable) SetSetback(setback func(topic string)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.setback = setback
}

func (c nodeTable) NoteNewEpoch() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.epochs++
	c.moves.Add(1)
}

func (c nodeTable) NoteLoss(epoch int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lossIn = epoch
}

func (c nodeTable) ShowEpoch(epoch int64, ends func(topic string, queue int32, epoch int64) (int64, bool)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.showEpochLocked(epoch, ends)
}

func (c nodeTable) File(source positions.Source) *Offsets { return c.offsets(&source) }

func (nodeTable) SourceOf(file *Offsets) (_ *positions.Source, isOwn bool) {
	x, _ := splitExtension(file.Rest)
	return x.Source, x.Positions != nil
}

func (c nodeTable) Merge(from *Offsets, filtersFor func(*positions.Source) positions.Filters) (moved []string) {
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
	c.mergeRocketMQLocked(from, nil)
	return nil
}

func (c nodeTable) ResultsAbove(topic, group string, physical int64) (highest int64, isAbove bool) {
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

func (c nodeTable) IsFormer(topic, group string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, isFormer := c.formerLocked(consumer{topic, group})
	return isFormer
}

func (c nodeTable) NextDeletion(topic, group string) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nextDeletionLocked(consumer{topic, group})
}

func (c nodeTable) WithdrawDeletions(end int64) (found bool) {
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

func (c nodeTable) Apply(changes positions.Changes, filter positions.Filter) []string {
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
		c.mergeLocked(e, filter, &moved)
		if s := c.groups[k][e.Queue]; s != nil && s.entry(k, e.Queue) == e {
			c.setRecordedLocked(e.Key, s)
		}
	}
	return moved.list()
}

func (c nodeTable) Find(match func(positions.Entry) bool) (found []positions.Entry) {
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

func (c nodeTable) Replace(found positions.Entry, next *positions.Entry) bool {
	k, queue := consumerIn(found.Key), found.Queue
	c.mu.Lock()
	defer c.mu.Unlock()
	switch s := c.groups[k][queue]; {
	case s == nil || s.entry(k, queue) != found:
		return false
	case next == nil || next.Stamp < c.deletedLocked(k):
		c.removeLocked(k, queue)
	default:
		c.moveBackLocked(k, queue, s, positionOf(*next))
	}
	return true
}

func (c nodeTable) Fit() {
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
