package main

import (
	"context"
	"errors"
	"maps"
	"math"

	"github.com/tidwall/redcon"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/message"
)

// addition is an XADD whose reply is not yet safe to send. A pipeline waits only once for the disk and the slave.
type addition struct {
	replyAt int
	wait    func(context.Context) error
}

// settle waits for the additions, which have the last replies. From the first one that fails on, they get its error.
func (c *client) settle() {
	for i, added := range c.additions {
		if refused := try(func() { check(added.wait(c.ctx)) }); refused != "" {
			c.out = c.out[:added.replyAt]
			for range c.additions[i:] {
				c.refuse(refused)
			}
			c.replyAt = len(c.out)
			break
		}
	}
	c.additions = c.additions[:0]
}

// XADD key [MAXLEN | MINID [= | ~] threshold] * field value ...
func (c *client) xadd() {
	topic, limit := nameOf(c.args.text()), c.args.limit()
	require(c.args.has("*"), "ERR the ID must be *, and only MAXLEN or MINID may precede it")
	require(len(c.args) > 0 && len(c.args)%2 == 0, "ERR wrong number of arguments")
	m := &message.Message{Topic: topic, Body: redcon.AppendArray(make([]byte, 0, 256), len(c.args))}
	for _, word := range c.args { // the body is the list of fields as a reply has it
		m.Body = redcon.AppendBulk(m.Body, word)
	}
	added, wait := c.add(m)
	c.additions = append(c.additions, addition{len(c.out), wait})
	c.texts(added.String())
	if limit != nil {
		c.settle()
		try(func() { c.trim(topic, limit) }) // the entry counts anyway, and the next XADD makes up for a failure
	}
}

// add appends an entry, whose time is not below that of the previous one, whatever the clock shows.
func (c *client) add(m *message.Message) (id, func(context.Context) error) {
	h := c.lock(m.Topic)
	defer h.Unlock()
	lastTime, isKnown := h.lastTimes[m.Topic]
	if !isKnown {
		emptied := must(c.marker.Position(c.ctx, m.Topic, 0))
		c.confirm() // a new master hides its last entries until a slave has them
		lastTime = max(int64(c.lastID(m.Topic).ms), emptied.Version, unknownTime+1)
	}
	m.BornTimestamp = max(c.store.Now().UnixMilli(), lastTime)
	placed, wait, err := c.store.Replica().Submit(c.ctx, h.term, warmlog.Ordinary, m)
	check(err)
	h.lastTimes[m.Topic] = m.BornTimestamp
	return id{uint64(m.BornTimestamp), uint64(placed[0].QueueOffset)}, wait
}

// limit is the part of a stream that a trim keeps.
type limit struct {
	maxLen  int64
	minID   id
	isRough bool
}

// limit parses MAXLEN | MINID [= | ~] threshold, or returns nil.
func (a *arguments) limit() *limit {
	isRough := func() bool { return !a.has("=") && a.has("~") }
	switch {
	case a.has("MAXLEN"):
		return &limit{isRough: isRough(), maxLen: a.number("MAXLEN", 0)}
	case a.has("MINID"):
		return &limit{isRough: isRough(), minID: a.id(), maxLen: math.MaxInt64}
	}
	return nil
}

// XTRIM key MAXLEN | MINID [= | ~] threshold
func (c *client) xtrim() {
	topic, limit := nameOf(c.args.text()), c.args.limit()
	c.args.end()
	require(limit != nil, "ERR XTRIM needs MAXLEN or MINID")
	c.integer(c.trim(topic, limit))
}

// trim returns the number of entries that it has removed. Each trim syncs the log, so rough ones go in steps of 100.
func (c *client) trim(topic string, l *limit) int64 {
	defer c.lock(topic).Unlock() // DEL would give the offsets to other entries
	first, end := c.bounds(topic)
	below := min(max(c.seek(topic, l.minID), end-l.maxLen), end)
	if l.isRough && below < end {
		below -= below % 100
	}
	if below <= first {
		return 0
	}
	if below == end { // no entry will be left to tell the last time
		check(c.marker.SeekVersion(c.ctx, topic, 0, group.Last, int64(c.lastID(topic).ms)))
	}
	check(c.store.Trim(c.ctx, topic, 0, below))
	return below - first
}

// deletions is a topic without messages: see del.
const deletions = "deletions"

// DEL key ...
func (c *client) del() {
	deleted := c.remove(nameOf(c.args.text()))
	for len(c.args) > 0 {
		deleted += c.remove(nameOf(c.args.text()))
	}
	// A deletion does not wait for the slave. A seek does, and the slave gets it after the deletion.
	if err := c.marker.Seek(c.ctx, deletions, 0, 0); !errors.Is(err, warmlog.ErrNoSpace) {
		check(err)
	}
	c.integer(deleted)
}

// remove deletes a stream with its groups. It returns 1 if the stream has existed.
func (c *client) remove(topic string) int64 {
	h := c.lock(topic)
	defer h.Unlock()
	if !c.exists(topic) {
		return 0
	}
	delete(h.lastTimes, topic)
	maps.DeleteFunc(h.deliveries, func(d delivery, _ id) bool { return d.topic == topic })
	ctx, cancel := context.WithTimeout(c.ctx, slaveTimeout)
	defer cancel()
	check(c.store.DeleteTopic(ctx, topic))
	return 1
}
