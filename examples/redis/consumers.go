package main

import (
	"maps"
	"slices"
	"time"

	"github.com/warmlog/warmlog/group"
)

// The log knows a consumer only as the holder of pending entries. The master remembers the others during its term.

// consumers returns when each consumer has last got entries, and the number of its pending ones.
func (s subscription) consumers() (seen map[string]time.Time, pending map[string]int64) {
	s.mustExist()
	holders, pending := must(s.Holders(s.c.ctx, s.topic, 0)), map[string]int64{}
	s.update(func(g *groupState) {
		for _, h := range holders {
			if pending[h.Name] = int64(h.Pending); g.consumers[h.Name].IsZero() { // from an earlier term
				g.consumers[h.Name] = s.c.store.Now()
			}
		}
		seen = maps.Clone(g.consumers)
	})
	return seen, pending
}

// meet notes that a consumer is active.
func (s subscription) meet(consumer string) {
	s.update(func(g *groupState) {
		if g.consumers[consumer].IsZero() {
			require(s.c.budget.admitConsumer(), outOfMemory)
		}
		g.consumers[consumer] = s.c.store.Now()
	})
}

// deleteConsumer deletes a consumer with its pending entries, and returns their number.
func (s subscription) deleteConsumer(consumer string) (count int64) {
	s.mustExist()
	var ids []id
	for l, err := range s.PendingOf(s.c.ctx, s.topic, 0, consumer, group.First) {
		if ids = append(ids, id{seq: uint64(must(l, err).Offset)}); len(ids) == maxBatch {
			count, ids = count+s.acknowledge(ids), ids[:0]
		}
	}
	count += s.acknowledge(ids)
	s.update(func(g *groupState) { delete(g.consumers, consumer) })
	s.c.sync()
	return count
}

// XINFO CONSUMERS key group
func (s subscription) listConsumers() {
	c := s.c
	seen, pending := s.consumers()
	c.array(len(seen))
	for _, name := range slices.Sorted(maps.Keys(seen)) {
		c.enclose(len(c.out), '%', 3)
		c.texts("name", name)
		c.number("pending", pending[name])
		c.number("idle", max(c.store.Now().UnixMilli()-seen[name].UnixMilli(), 0))
		c.spill()
	}
}
