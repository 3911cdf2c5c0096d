package main

import (
	"cmp"
	"context"
	"slices"

	"github.com/tidwall/redcon"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/message"
)

const maxEntry = 4 << 20 // bytes; the default limit of a store

// addition is a run of XADDs for one stream. The XADDs of a pipeline are collected until another reply is due. Each
// run is then one append, and all of them wait together for the disk and the slave.
type addition struct {
	entries []*message.Message
	first   id
	wait    func(context.Context) error
	refused refusal
}

// XADD key [MAXLEN | MINID [= | ~] threshold] * field value ...
func (c *client) xadd() {
	topic, limit := nameOf(c.args.text()), c.args.limit()
	require(c.args.has("*"), "ERR the ID must be *, and only MAXLEN or MINID may precede it")
	require(len(c.args) > 0 && len(c.args)%2 == 0, "ERR wrong number of arguments")
	at := len(c.bodies)
	c.bodies = redcon.AppendArray(c.bodies, len(c.args)) // a body is the list of fields as a reply has it
	for _, word := range c.args {
		c.bodies = redcon.AppendBulk(c.bodies, word)
	}
	require(len(c.bodies)-at <= maxEntry, "ERR the entry has more than 4 MiB")
	if n := len(c.additions); n == 0 || c.additions[n-1].entries[0].Topic != topic {
		c.additions = append(c.additions, addition{})
	}
	run := &c.additions[len(c.additions)-1]
	run.entries = append(run.entries, &message.Message{Topic: topic, Body: c.bodies[at:]})
	if limit != nil {
		c.settle()
		try(func() { c.trim(topic, limit) }) // the entry counts anyway, and the next XADD makes up for a failure
	}
}

// settle appends the collected entries, and replies to their commands.
func (c *client) settle() {
	for i := range c.additions {
		c.additions[i].refused = try(func() { c.add(&c.additions[i]) })
	}
	var failure refusal // of a wait; the later ones would only fail after the same time
	for _, run := range c.additions {
		if run.refused == "" && failure == "" {
			failure = try(func() { check(run.wait(c.ctx)) })
		}
		for i := range uint64(len(run.entries)) {
			if refused := cmp.Or(run.refused, failure); refused != "" {
				c.refuse(refused)
			} else {
				c.id(id{run.first.ms, run.first.seq + i})
			}
		}
	}
	c.additions, c.bodies, c.replyAt = slices.Delete(c.additions, 0, len(c.additions)), emptied(c.bodies), len(c.out)
}

// add appends a run. Its time is not below that of the previous entry, whatever the clock shows.
func (c *client) add(run *addition) {
	topic := run.entries[0].Topic
	h := c.lock(topic)
	defer h.Unlock()
	ms, isKnown := h.lastTimes[topic]
	if !isKnown {
		marked := must(c.marker.Position(c.ctx, topic, 0))
		c.confirm() // a new master hides its last entries until a slave has them
		ms = max(int64(c.lastID(topic).ms), marked.Version, unknownTime+1)
	}
	ms = max(ms, c.store.Now().UnixMilli())
	for _, m := range run.entries {
		m.BornTimestamp = ms
	}
	placed, wait, err := c.store.Replica().Submit(c.ctx, h.term, warmlog.Ordinary, run.entries...)
	check(err)
	h.lastTimes[topic], run.first, run.wait = ms, id{uint64(ms), uint64(placed[0].QueueOffset)}, wait
}
