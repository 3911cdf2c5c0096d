package main

import (
	"context"
	"maps"
	"math"
	"time"

	"github.com/warmlog/warmlog/group"
)

// forever is the invisible time of all groups: Redis repeats an entry only when a client asks for that.
const forever = 100 * 365 * 24 * time.Hour

const noGroup refusal = "NOGROUP No such key or consumer group"

// subscription is a group in one stream.
type subscription struct {
	*group.Group
	c           *client
	topic, name string
}

func (c *client) subscription(topic, name string) subscription {
	g := must(group.Open(c.scheduler, name, group.Options{AckWait: forever, MaxPending: 1_000_000}))
	return subscription{g, c, topic, name}
}

func (s subscription) exists() bool { return must(s.Position(s.c.ctx, s.topic, 0)).Begun }

// XGROUP CREATE key group id [MKSTREAM], and XGROUP DESTROY key group
func (c *client) xgroup() {
	creates := c.args.has("CREATE")
	require(creates || c.args.has("DESTROY"), "ERR unknown subcommand: XGROUP has only CREATE and DESTROY")
	s, after := c.subscription(nameOf(c.args.text()), nameOf(c.args.text())), maxID
	if creates && !c.args.has("$") {
		after = c.args.id()
	}
	makesStream := creates && c.args.has("MKSTREAM")
	c.args.end()
	h := c.lock(s.topic)
	defer h.Unlock()
	if !c.exists(s.topic) {
		require(makesStream, "ERR XGROUP requires the key to exist: CREATE with MKSTREAM makes an empty stream")
		check(c.marker.Seek(c.ctx, s.topic, 0, 0))
	}
	switch {
	case creates:
		require(!s.exists(), "BUSYGROUP Consumer Group name already exists")
		check(s.Seek(c.ctx, s.topic, 0, c.seek(s.topic, after.next())))
		c.status("OK")
	case s.exists():
		check(s.Delete(c.ctx, s.topic))
		maps.DeleteFunc(h.deliveries, func(d delivery, _ id) bool { return d.topic == s.topic && d.group == s.name })
		c.integer(1)
	default:
		c.integer(0)
	}
}

// XREADGROUP GROUP group consumer [COUNT count] [BLOCK ms] [NOACK] STREAMS key ... id ...
func (c *client) xreadgroup() {
	r := c.args.reading(">")
	require(r.group != "", "ERR XREADGROUP needs the option GROUP")
	s := c.subscription("", r.group)
	var requests []group.Request
	for _, source := range r.sources {
		s.topic = source.topic
		require(s.exists(), noGroup) // before any entry is taken
		requests = append(requests, group.Request{Topic: s.topic, Holder: r.consumer, MustExist: true})
	}
	collect := func(i, size int) int64 {
		if s.topic = r.sources[i].topic; r.sources[i].isNew {
			return s.take(r, requests[i], size)
		}
		return s.history(r, r.sources[i].after, size)
	}
	c.answer(r, collect, func(ctx context.Context) error { return s.Wait(ctx, requests...) })
}

// take appends entries that the group has not yet delivered.
func (s subscription) take(r reading, req group.Request, size int) int64 {
	var batch group.Batch
	defer batch.Release()
	var ids []id
	for int64(len(ids)) < r.count && len(s.c.out) < size {
		req.Max = int(min(r.count-int64(len(ids)), maxBatch))
		if check(s.TakeFrom(s.c.ctx, req, &batch)); len(batch.Leases) == 0 {
			break
		}
		for _, record := range batch.Records() {
			ids = append(ids, idOf(&record))
			s.c.entry(idOf(&record), record.Body())
		}
	}
	if r.noAck {
		s.acknowledge(ids)
	} else if len(ids) > 0 {
		s.remember(ids)
		check(s.Sync(s.c.ctx))
	}
	return int64(len(ids))
}

func (s subscription) remember(ids []id) {
	h := s.c.lock(s.topic)
	defer h.Unlock()
	for _, i := range ids {
		h.deliveries[delivery{s.topic, s.name, int64(i.seq)}] = i
	}
}

// idAt returns the ID of a pending entry. Its time is unknownTime if it is gone, and was delivered in an earlier term.
func (s subscription) idAt(offset int64) id {
	h := s.c.lock(s.topic)
	known, isRemembered := h.deliveries[delivery{s.topic, s.name, offset}]
	if h.Unlock(); !isRemembered {
		known = s.c.firstID(s.topic, offset, offset+1)
	}
	if known == maxID {
		return id{unknownTime, uint64(offset)}
	}
	return known
}

// acknowledge returns how many of the entries were pending.
func (s subscription) acknowledge(ids []id) int64 {
	offsets := make([]int64, len(ids))
	for k, i := range ids {
		offsets[k] = int64(i.seq)
	}
	count := must(s.AckOffsets(s.c.ctx, s.topic, 0, offsets...))
	h := s.c.lock(s.topic)
	defer h.Unlock()
	for _, offset := range offsets {
		delete(h.deliveries, delivery{s.topic, s.name, offset})
	}
	return int64(count)
}

// XACK key group id ...
func (c *client) xack() {
	s := c.subscription(nameOf(c.args.text()), nameOf(c.args.text()))
	require(len(c.args) > 0, "ERR wrong number of arguments")
	var ids []id
	for len(c.args) > 0 {
		// The time must match, too: the ID may be from another stream, or from before a DEL.
		given := c.args.id()
		if known := s.idAt(int64(given.seq % math.MaxInt64)); known == given || known == (id{unknownTime, given.seq}) {
			ids = append(ids, given)
		}
	}
	count := s.acknowledge(ids)
	c.confirm() // a group goes on without slaves, but after this reply no promotion may repeat the entries
	c.integer(count)
}
