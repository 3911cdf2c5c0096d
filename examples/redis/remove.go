package main

import (
	"math"
	"strconv"

	"github.com/warmlog/warmlog/node"
)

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
	c.args.atLeast(3)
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
		last := strconv.AppendUint(nil, c.lastID(topic).ms, 10)
		c.change(topic, func(t *node.Topic) { t.Metadata = last })
	}
	check(c.node.Trim(c.ctx, topic, 0, below))
	return below - first
}

// DEL key ...
func (c *client) del() {
	deleted := c.remove(nameOf(c.args.text()))
	for len(c.args) > 0 {
		deleted += c.remove(nameOf(c.args.text()))
	}
	c.sync() // a stream that does not exist may have a deletion that the slave lacks
	c.integer(deleted)
}

// remove deletes a stream with its groups. It returns 1 if the stream has existed.
func (c *client) remove(topic string) int64 {
	h := c.lock(topic)
	defer h.Unlock()
	if !c.exists(topic) {
		return 0
	}
	delete(h.streams, topic)
	check(c.node.DeleteTopic(c.ctx, topic))
	return 1
}
