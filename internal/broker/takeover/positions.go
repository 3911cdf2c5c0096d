package takeover

import (
	"context"
	"strings"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/tables"
)

const (
	retryPrefix = "%RETRY%"
	// orderedToken takes the place of the revive queue in the handles of ordered pops. Source: KeyBuilder.
	orderedToken = 999
)

// lease is a popped message without an acknowledgement.
type lease struct {
	until    int64 // ms since 1970
	attempts int64
	token    int64 // as in the handle of the consumer, which therefore stays valid
	physical int64 // of the record of its pop, or -1 for an ordered pop
}

// position is the state of a popping group in a queue, as RocketMQ has left it.
type position struct {
	committed int64 // the saved progress, or the start of the first pop
	isSaved   bool
	next      int64 // the first offset that was not popped
	low, end  int64 // of the queue
	leases    map[int64]lease
	isRetry   bool // the queue is that of a pop retry topic
}

// positions returns the state of the groups that have open pops, unsaved pops or a retry topic, and that of more.
func (s *scan) positions(ctx context.Context, more []target) (map[target]*position, error) {
	all := map[target]*position{}
	// A group without saved progress begins with its first pop.
	include := func(at target, start int64) {
		if p := all[at]; s.tables.has(at) && (p == nil || start < p.committed) {
			all[at] = &position{committed: start}
		}
	}
	for key := range s.pops.open {
		include(key.target.Value(), key.start)
	}
	for at, spans := range s.pops.unsaved {
		for _, popped := range spans {
			include(at, popped.from)
		}
	}
	orders := readOrders(layout.Store(s.store.Dir()))
	for at, pop := range orders {
		if len(pop.Steps) > 0 {
			include(at, pop.Steps[0])
		}
	}
	for _, at := range more {
		include(at, 0)
	}
	for _, q := range s.store.Queues() {
		for _, group := range s.tables.retryGroups(q.Topic) {
			all[target{group, q.Topic, q.ID}] = &position{isRetry: true}
		}
	}
	for at, p := range all {
		if err := s.locate(ctx, at, p); err != nil {
			return nil, err
		}
		p.addOrdered(orders[at])
	}
	for key, pop := range s.pops.open {
		at := key.target.Value()
		for _, offset := range pop.offsets {
			if p := all[at]; offset >= p.low && offset < p.next && pop.until > p.leases[offset].until {
				p.leases[offset] = lease{pop.until, 1, int64(pop.queue), pop.physical}
			}
		}
	}
	return all, nil
}

// locate sets the offsets of a position.
func (s *scan) locate(ctx context.Context, at target, p *position) (err error) {
	if p.low, p.end, err = bounds(ctx, s.store, at.topic, at.queue); err != nil {
		return err
	}
	if offset, ok := s.tables.Progress.Offset(at.topic, at.group, at.queue); ok {
		p.committed, p.isSaved = offset, true
	}
	p.committed = min(max(p.committed, p.low), p.end)
	p.next, p.leases = p.committed, map[int64]lease{}
	if s.tables.Progress.Stamp(at.topic, at.group, at.queue) == 0 { // otherwise it was reset since
		p.next = min(s.pops.firstUnpopped(at, p.committed), p.end)
	}
	return nil
}

// addOrdered adds the last ordered pop of the queue. The progress of such a group is its oldest unacknowledged message,
// so no message is lost if the pop is outdated and ignored.
func (p *position) addOrdered(o orderedPop) {
	offsets := o.offsets()
	if len(offsets) == 0 || offsets[0] > p.next || offsets[len(offsets)-1] >= p.end {
		return
	}
	leases := map[int64]lease{}
	for i, offset := range offsets {
		if offset < p.next || uint64(o.AckedBits)>>i&1 != 0 {
			continue
		}
		until, isChanged := o.Visible[offset]
		if !isChanged {
			until = o.PopTime + o.Invisible
		}
		leases[offset] = lease{until, o.Repeats[offset] + 1, orderedToken, -1}
	}
	if _, isOpen := leases[p.next]; isOpen {
		p.leases, p.next = leases, offsets[len(offsets)-1]+1
	}
}

// retryGroups returns the groups for which a topic has the messages whose pops have expired. Its name has the group and
// the popped topic, separated by + or _. Both can contain a _ themselves. Source: KeyBuilder.
func (t Tables) retryGroups(topic string) (groups []string) {
	name, isRetry := strings.CutPrefix(topic, retryPrefix)
	_, isOfPulls := t.Groups[name]
	for i := 0; isRetry && i < len(name); i++ {
		if name[i] != '+' && name[i] != '_' || !t.has(target{group: name[:i], topic: name[i+1:]}) {
			continue
		}
		if _, reads := t.Progress.Offset(topic, name[:i], 0); reads || !isOfPulls {
			groups = append(groups, name[:i])
		}
	}
	return groups
}

// loadTables reads the tables from their files. One that cannot be read is empty: the broker reports that.
func loadTables(paths layout.Store) Tables {
	t := Tables{Progress: tables.NewConsumers(nil)}
	if topics, _, err := tables.LoadTopics(configFile(paths, "topics.json")); err == nil {
		t.Topics = topics.Table
	}
	if groups, _, err := tables.LoadGroups(configFile(paths, "subscriptionGroup.json")); err == nil {
		t.Groups = groups.Table
	}
	if offsets, _, err := tables.LoadOffsets(configFile(paths, "consumerOffset.json")); err == nil {
		t.Progress = tables.NewConsumers(offsets)
	}
	return t
}
