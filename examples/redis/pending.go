package main

import (
	"iter"
	"maps"
	"slices"
	"strconv"

	"github.com/warmlog/warmlog/group"
)

// pending iterates over the entries from an ID on that the group has delivered, and no client has acknowledged.
func (s subscription) pending(start id) iter.Seq[group.Lease] {
	return func(yield func(group.Lease) bool) {
		require(s.exists(), noGroup)
		first, _ := s.c.bounds(s.topic)
		from := s.c.seek(s.topic, start)
		if from <= first { // trimmed entries stay pending, and seek does not know them
			from = 0
		}
		for l, err := range s.Pending(s.c.ctx, s.topic, 0, from) {
			check(err)
			if isEarlier := l.Offset < first && s.idAt(l.Offset).less(start); !isEarlier && !yield(l) {
				return
			}
		}
	}
}

// idle returns the ms since the last delivery of an entry.
func (c *client) idle(l group.Lease) int64 {
	return max(c.store.Now().UnixMilli()-l.Until.Add(-forever).UnixMilli(), 0)
}

// repeat appends a pending entry, and reports whether the stream still has it.
func (s subscription) repeat(offset int64) bool {
	for record := range s.c.scan(s.topic, offset, offset+1, 1) {
		s.c.entry(idOf(record), record.Body())
		return true
	}
	s.c.entry(s.idAt(offset), nil)
	return false
}

// history appends the pending entries of a consumer, which counts as a further delivery.
func (s subscription) history(r reading, after id, size int) (found int64) {
	var repeated []group.Lease
	for l := range s.pending(after.next()) {
		if l.Holder != r.consumer {
			continue
		}
		if s.repeat(l.Offset) {
			repeated = append(repeated, l)
		}
		if found++; found == r.count || len(s.c.out) >= size {
			break
		}
	}
	must(s.Claim(s.c.ctx, group.ClaimOptions{Holder: r.consumer}, repeated...))
	return found
}

// XPENDING key group [[IDLE ms] start end count [consumer]]
func (c *client) xpending() {
	s := c.subscription(nameOf(c.args.text()), nameOf(c.args.text()))
	if len(c.args) == 0 {
		s.summarize()
		return
	}
	var minIdle, found int64
	if c.args.has("IDLE") {
		minIdle = c.args.amount("IDLE")
	}
	start, stop, count := c.args.start(), c.args.stop(), c.args.amount("the count")
	require(len(c.args) <= 1, "ERR wrong number of arguments")
	for l := range s.pending(start) {
		if isOfOther := len(c.args) > 0 && l.Holder != string(c.args[0]); isOfOther || c.idle(l) < minIdle {
			continue
		}
		i := s.idAt(l.Offset)
		if !i.less(stop) || found == count || len(c.out) >= maxReply {
			break
		}
		found++
		c.array(4)
		c.id(i)
		c.texts(l.Holder)
		c.integer(c.idle(l))
		c.integer(int64(l.Attempt))
	}
	c.enclose(c.replyAt, '*', found)
}

// summarize replies with the number of pending entries, their first and last ID, and their number for each consumer.
func (s subscription) summarize() {
	c, counts := s.c, map[string]int{}
	var total, first, last int64
	for l := range s.pending(id{}) {
		if total++; total == 1 {
			first = l.Offset
		}
		last = l.Offset
		counts[l.Holder]++
	}
	c.array(4)
	if c.integer(total); total == 0 {
		c.null('$')
		c.null('$')
		c.null('*')
		return
	}
	c.id(s.idAt(first))
	c.id(s.idAt(last))
	c.array(len(counts))
	for _, consumer := range slices.Sorted(maps.Keys(counts)) {
		c.array(2)
		c.texts(consumer, strconv.Itoa(counts[consumer]))
		c.spill()
	}
}

// XAUTOCLAIM key group consumer min-idle start [COUNT count] [JUSTID]
func (c *client) xautoclaim() {
	s := c.subscription(nameOf(c.args.text()), nameOf(c.args.text()))
	consumer, minIdle, start := c.args.text(), c.args.amount("min-idle-time"), c.args.start()
	count, justID := 100, c.args.has("JUSTID")
	if c.args.has("COUNT") {
		count = int(min(c.args.number("COUNT", 1), 10_000))
	}
	justID = justID || c.args.has("JUSTID")
	c.args.end()

	var cursor id
	var idle []group.Lease
	var gone []id
	first, _ := c.bounds(s.topic)
	tries := 10 * count // Redis looks at so many entries
	for l := range s.pending(start) {
		if tries--; tries < 0 || len(idle)+len(gone) == count {
			cursor = s.idAt(l.Offset)
			break
		}
		if l.Offset < first {
			gone = append(gone, s.idAt(l.Offset))
		} else if c.idle(l) >= minIdle {
			idle = append(idle, l)
		}
	}
	claimed := must(s.Claim(c.ctx, group.ClaimOptions{Holder: consumer, SameAttempt: justID}, idle...))
	s.acknowledge(gone)

	c.array(3)
	c.id(cursor)
	c.array(len(claimed))
	for _, l := range claimed {
		if c.spill(); justID {
			c.id(s.idAt(l.Offset))
		} else {
			s.repeat(l.Offset)
		}
	}
	c.array(len(gone))
	for _, i := range gone {
		c.id(i)
	}
}
