package broker

import (
	"hash/crc32"
	"sync"

	"github.com/warmlog/warmlog/group"
)

// A popping group has its exact position in the log. The broker also commits its oldest unacknowledged offset as its
// progress. So statistics, retention, resets, slaves and the limit of the table treat it like a pulling group, and it can
// change between both modes.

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

// resume moves the group to its progress in a queue, if that was reset or pull consumers have advanced it. It returns the
// first offset that was not popped, and whether the progress must be saved.
func (p *popRequest) resume(queue int32) (next int64, changed bool, err error) {
	b := p.b
	defer b.pops.lock(p.group).Unlock()
	at, err := p.leases.Position(b.ctx, p.topic, queue)
	if err != nil {
		return 0, false, err
	}
	table := b.progress()
	committed, ok := table.Offset(p.topic, p.group, queue)
	if !ok {
		return p.begin(queue, at)
	}
	reset := table.IsReset(p.topic, p.group, queue)
	if !at.Begun && (!reset || p.start == startLater) {
		return committed, false, nil
	}
	if !reset && committed <= at.Oldest {
		return at.Next, false, nil
	}
	committed = table.Resume(p.topic, p.group, queue, committed)
	if err = p.leases.Seek(b.ctx, p.topic, queue, committed); err == nil {
		at, err = p.leases.Position(b.ctx, p.topic, queue) // within the bounds of the queue
	}
	if err != nil {
		table.Reset(p.topic, p.group, queue, committed) // the next pop tries again
		return 0, false, err
	}
	return at.Next, true, b.commit(p.topic, p.group, queue, at.Oldest)
}

// begin is resume for a group without progress.
func (p *popRequest) begin(queue int32, at group.Position) (next int64, changed bool, err error) {
	if p.start == startLater {
		return at.Next, false, nil
	}
	if !at.Begun {
		low, high, err := p.b.bounds(p.topic, queue)
		if err != nil {
			return 0, false, err
		}
		if _, retry := isRetry(p.topic); p.start == startLast && !retry {
			if young, err := p.b.young(p.topic, queue, true); err != nil {
				return 0, false, err
			} else if !young {
				low = max(low, high-1)
			}
		}
		at.Oldest, at.Next = low, low
	}
	return at.Next, true, p.b.commit(p.topic, p.group, queue, at.Oldest)
}

// commitPopped advances the progress of a group to its position, and returns that. It reports no errors, because the next
// pop or acknowledgement commits again.
func (b *Broker) commitPopped(leases *group.Group, t popTarget) group.Position {
	defer b.pops.lock(t.group).Unlock()
	at, err := leases.Position(b.ctx, t.topic, t.queue)
	table := b.progress()
	if committed, ok := table.Offset(t.topic, t.group, t.queue); err == nil && ok && at.Oldest > committed {
		if !table.IsReset(t.topic, t.group, t.queue) {
			table.Resume(t.topic, t.group, t.queue, committed) // the position belongs to the current epoch
		}
		_ = b.commit(t.topic, t.group, t.queue, at.Oldest) // ignored after a reset
	}
	return at
}

// commitAllPopped updates the progress of a new master, which can be some seconds older than its log.
func (b *Broker) commitAllPopped() {
	for _, lag := range b.progress().Lags(func(string, int32) (int64, bool) { return 0, true }) {
		t := popTarget{lag.Group, lag.Topic, lag.QueueID}
		if leases, err := b.popGroup(t); err == nil {
			b.commitPopped(leases, t)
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
		if !isInternalTopic(lag.Topic) && (i == 0 || lag.Topic != lags[i-1].Topic) {
			topics = append(topics, lag.Topic)
		}
	}
	if err != nil || len(topics) == 0 {
		return err
	}
	return leases.Delete(b.ctx, topics...)
}
