package broker

import (
	"hash/crc32"
	"sync"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/group"
)

// A popping group has its exact position in the log. The broker also commits its oldest unacknowledged offset as its
// progress. So statistics, retention, resets, slaves and the limit of the table treat it like a pulling group, and it can
// change between both modes.
//
// The position has the stamp of the progress as its version. A lower version means that the log lacks a reset: a power cut
// or fail-over can lose the end of the log, and keep the progress.

// startMode says where a group without progress begins.
type startMode byte

const (
	startLater startMode = iota // the request leaves that to the first pop
	startFirst
	startLast // at the newest message, unless the queue is young
)

func (p *pops) lock(name string) *sync.Mutex {
	mu := &p.groups[crc32.ChecksumIEEE([]byte(name))%uint32(len(p.groups))]
	mu.Lock()
	return mu
}

// WithGroup calls change while no pop compares the position of a group with its progress.
func (p *pops) WithGroup(name string, change func()) {
	defer p.lock(name).Unlock()
	change()
}

// topic returns the lock that the deletion of a topic holds. Requests hold it for reading while they use a position.
// Otherwise they could apply it to the next topic with that name, and skip its first messages.
func (p *pops) topic(name string) *sync.RWMutex {
	return &p.topics[crc32.ChecksumIEEE([]byte(name))%uint32(len(p.topics))]
}

// resetPending reports whether the progress of a group was reset, and its position does not have that yet.
func (b *Broker) resetPending(t popTarget, at group.Position) bool {
	table := b.progress()
	return table.IsReset(t.topic, t.group, t.queue) || table.Stamp(t.topic, t.group, t.queue) > at.Version
}

// resume moves the group to its progress in a queue, if that was reset or pull consumers have changed it. It returns the
// first offset that was not popped, and whether the progress must be saved.
func (p *popRequest) resume(queue int32) (next int64, changed bool, err error) {
	b := p.b
	defer b.pops.lock(p.group).Unlock()
	at, err := p.leases.Position(b.ctx, p.topic, queue)
	if err != nil {
		return 0, false, err
	}
	committed, known := b.progress().Offset(p.topic, p.group, queue)
	if !known {
		if p.start == startLater {
			return at.Next, false, nil
		}
		if committed, err = p.begin(queue, at); err != nil {
			return 0, false, err
		}
	}
	switch reset := b.resetPending(popTarget{p.group, p.topic, queue}, at); {
	case !at.Begun && (!reset || p.start == startLater):
		return committed, !known, nil
	case !reset && committed <= at.Oldest:
		return at.Next, !known, nil
	}
	next, err = p.seek(queue, committed)
	return next, true, err
}

// seek moves the position to the progress, and returns that offset. If the log refuses it, the next pop tries again.
func (p *popRequest) seek(queue int32, committed int64) (offset int64, err error) {
	b, table := p.b, p.b.progress()
	low, high, err := b.bounds(p.topic, queue)
	if err != nil {
		return 0, err
	}
	offset = min(max(table.Resume(p.topic, p.group, queue, committed), low), high)
	if err := b.commit(p.topic, p.group, queue, offset); err != nil { // first, because a lower offset changes the stamp
		return 0, err
	}
	return offset, p.leases.SeekVersion(b.ctx, p.topic, queue, offset, table.Stamp(p.topic, p.group, queue))
}

// begin commits the first progress of a group, and returns it.
func (p *popRequest) begin(queue int32, at group.Position) (int64, error) {
	if !at.Begun {
		low, high, err := p.b.bounds(p.topic, queue)
		if err != nil {
			return 0, err
		}
		if _, retry := protocol.RetryGroup(p.topic); p.start == startLast && !retry {
			if young, err := p.b.young(p.topic, queue, true); err != nil {
				return 0, err
			} else if !young {
				low = max(low, high-1)
			}
		}
		at.Oldest = low
	}
	return at.Oldest, p.b.commit(p.topic, p.group, queue, at.Oldest)
}

// commitPopped advances the progress of a group to its position, and returns that. It reports no errors, because the next
// pop or acknowledgement commits again. The caller holds the lock of the topic.
func (b *Broker) commitPopped(leases *group.Group, t popTarget) group.Position {
	defer b.pops.lock(t.group).Unlock()
	at, err := leases.Position(b.ctx, t.topic, t.queue)
	table := b.progress()
	if committed, ok := table.Offset(t.topic, t.group, t.queue); err == nil && ok && at.Oldest > committed && !b.resetPending(t, at) {
		table.Resume(t.topic, t.group, t.queue, committed) // the position belongs to the current epoch
		_ = b.commit(t.topic, t.group, t.queue, at.Oldest)
	}
	return at
}

// commitAllPopped updates the progress of a new master, which can be some seconds older than its log.
func (b *Broker) commitAllPopped() {
	for _, lag := range b.progress().Lags(func(string, int32) (int64, bool) { return 0, true }) {
		t := popTarget{lag.Group, lag.Topic, lag.QueueID}
		if leases, err := b.popGroup(t); err == nil {
			b.pops.topic(t.topic).RLock()
			b.commitPopped(leases, t)
			b.pops.topic(t.topic).RUnlock()
		}
	}
}

// deleteLeases deletes the positions and leases of a group, except those that the broker has in its own topics.
func (b *Broker) deleteLeases(name string) error {
	leases, err := group.Open(b.scheduler, name, group.Options{})
	if err != nil {
		return nil // no group has this name
	}
	lags, err := leases.Lags(b.ctx)
	var topics []string
	for i, lag := range lags {
		if !protocol.IsInternalTopic(lag.Topic) && (i == 0 || lag.Topic != lags[i-1].Topic) {
			topics = append(topics, lag.Topic)
		}
	}
	if err != nil || len(topics) == 0 {
		return err
	}
	return leases.Delete(b.ctx, topics...)
}
