package main

import (
	"math"
	"slices"

	"github.com/tidwall/redcon"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

const (
	maxEntry    = 4 << 20 // bytes; the default limit of a store
	messageCost = 512     // bytes of a message and its record, without the body
)

// addition is a run of XADDs with the same stream and MAXLEN. The XADDs of a pipeline are collected until another reply
// is due. Each run is then one append, and all of them wait together for the disk and the slave.
type addition struct {
	topic   string
	maxLen  int64 // 0: none
	entries []*message.Message
	first   int64 // the offset of the first entry
	refused refusal
}

// XADD key [MAXLEN | MINID [= | ~] threshold] * field value ...
func (c *client) xadd() {
	c.args.atLeast(4)
	next, limit := addition{topic: nameOf(c.args.text())}, c.args.limit()
	require(c.args.has("*"), "ERR the ID of XADD must be *, and only MAXLEN or MINID may precede it")
	require(len(c.args) > 0 && len(c.args)%2 == 0, badArity)
	size := 16
	for _, word := range c.args {
		size += len(word) + 16
	}
	c.reserve(messageCost + 3*size)                                // the store copies the body twice
	body := redcon.AppendArray(make([]byte, 0, size), len(c.args)) // the list of fields as a reply has it
	for _, word := range c.args {
		body = redcon.AppendBulk(body, word)
	}
	require(len(body) <= maxEntry, "ERR the entry of XADD has more than 4 MiB")
	if limit != nil && limit.maxLen > 0 && limit.maxLen < math.MaxInt64 { // the topic can keep this limit
		next.maxLen, limit = limit.maxLen, nil
	}
	if n := len(c.additions); n == 0 || c.additions[n-1].topic != next.topic || c.additions[n-1].maxLen != next.maxLen {
		c.additions = append(c.additions, next)
	}
	run := &c.additions[len(c.additions)-1]
	run.entries = append(run.entries, &message.Message{Topic: next.topic, Body: body})
	if limit != nil {
		c.settle()
		try(func() { c.trim(next.topic, limit) }) // the entry counts anyway, and the next XADD makes up for a failure
	}
}

// settle appends the collected entries, and replies to their commands.
func (c *client) settle() {
	for i := range c.additions {
		if refused := try(func() { c.add(&c.additions[i]) }); refused != "" {
			c.additions[i].refused = refused
		}
	}
	c.appending.Wait()
	for _, run := range c.additions {
		for i, m := range run.entries {
			if run.refused != "" {
				c.refuse(run.refused)
			} else {
				c.id(id{uint64(m.BornTimestamp), uint64(run.first) + uint64(i)})
			}
		}
	}
	c.additions, c.replyAt = slices.Delete(c.additions, 0, len(c.additions)), len(c.out)
}

// add appends a run. Its time is not below that of the previous entry, whatever the clock shows.
func (c *client) add(run *addition) {
	h := c.lock(run.topic)
	defer h.Unlock()
	s := c.load(h, run.topic)
	if s.maxLen != run.maxLen { // in Redis, the limit belongs to the command
		c.sync()                // the former limit must have met the former entries
		s.maxLen = unknownLimit // a change that fails can take effect
		c.change(run.topic, func(t *node.Topic) { t.MaxMessages = run.maxLen })
		s.maxLen = run.maxLen
	}
	s.lastTime = max(s.lastTime, c.store.Now().UnixMilli())
	for _, m := range run.entries {
		m.BornTimestamp = s.lastTime
	}
	c.appending.Add(1)
	c.node.PutAsync(c.ctx, warmlog.PutOptions{}, func(placed []warmlog.Appended, err error) {
		if run.refused = refusalOf(err); err == nil {
			run.first = placed[0].QueueOffset
		}
		c.appending.Done()
	}, run.entries...)
}
