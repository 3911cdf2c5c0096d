package main

import (
	"context"
	"errors"
	"maps"
	"math"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/group"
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
	// A stream that does not exist needs no deletion. The seek makes that answer wait for the slave as well.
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
