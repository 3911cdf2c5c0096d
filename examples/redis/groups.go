package main

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/node"
)

// forever is the invisible time of all groups: Redis repeats an entry only when a client asks for that.
const forever = 100 * 365 * 24 * time.Hour

// subscription is a group in one stream.
type subscription struct {
	*group.Group
	c           *client
	key, given  string // the client's names of the stream and the group
	topic, name string // those in the store
}

func (c *client) open(name string) *group.Group {
	return must(group.Open(c.scheduler, name, group.Options{AckWait: forever, MaxPending: math.MaxInt}))
}

func (c *client) subscription(key, given string) subscription {
	s := subscription{c: c, key: key, given: given, topic: nameOf(key), name: nameOf(given)}
	s.Group = c.open(s.name)
	// XINFO needs a readable name, also with capitals. A store can have such a group under its hash.
	if name := readable(given); name != "" && name != s.name && !s.exists() {
		s.Group, s.name = c.open(name), name
	}
	return s
}

func (s subscription) exists() bool { return must(s.Position(s.c.ctx, s.topic, 0)).Begun }

func (s subscription) mustExist() {
	if s.exists() {
		return
	}
	text := "NOGROUP No such key '%.128s' or consumer group '%.128s'"
	if s.c.name == "xreadgroup" {
		text += " in XREADGROUP with GROUP option"
	}
	panic(refusal(fmt.Sprintf(text, s.key, s.given)))
}

// groupState is what the master knows of a subscription beyond the log.
type groupState struct {
	given     string
	isUnread  bool                 // it was created in this term, and has delivered nothing
	last      id                   // that it has delivered, or was created at
	consumers map[string]time.Time // when each one has last got entries
	// times has the time in the ID of each pending entry, by offset. Without it, XACK would read each entry of a
	// backlog from disk again.
	times   map[int64]uint64
	removed int // from times
	skipped int // corrupt entries that the group has passed, and of which no client knows yet
}

// update calls f with the state of a group that exists, under its lock.
func (s subscription) update(f func(*groupState)) {
	h := s.c.lock(s.topic)
	defer h.Unlock()
	f(s.state(h))
}

func (s subscription) state(h *shard) *groupState {
	stream := h.stream(s.topic)
	if stream.groups == nil {
		stream.groups = map[string]*groupState{}
	}
	if stream.groups[s.name] == nil {
		g := &groupState{given: s.given, consumers: map[string]time.Time{}, times: map[int64]uint64{}}
		stream.groups[s.name] = g
	}
	return stream.groups[s.name]
}

// XGROUP CREATE key group id [MKSTREAM], DESTROY key group, and DELCONSUMER key group consumer
func (c *client) xgroup() {
	action, s := c.subcommand("create", "destroy", "delconsumer"), c.subscription(c.args.text(), c.args.text())
	switch action {
	case "create":
		s.create()
		c.status("OK")
	case "destroy":
		require(len(c.args) == 0, badArity)
		require(c.exists(s.topic), needsKey)
		c.integer(s.destroy())
	default:
		require(len(c.args) == 1, badArity)
		require(c.exists(s.topic), needsKey)
		c.integer(s.deleteConsumer(c.args.text()))
	}
}

const needsKey refusal = "ERR The XGROUP subcommand requires the key to exist: XGROUP CREATE with MKSTREAM creates it"

func (s subscription) create() {
	c, after := s.c, maxID
	if !c.args.has("$") {
		after = c.args.id()
	}
	makesStream := c.args.has("MKSTREAM")
	c.args.end()
	h := c.lock(s.topic)
	defer h.Unlock()
	require(!s.exists(), "BUSYGROUP Consumer Group name already exists")
	t, exists := c.describe(s.topic)
	require(exists || makesStream, needsKey)
	if c.budget.keep(streamCost + int64(len(s.given))); !exists {
		c.change(s.topic, func(*node.Topic) {})
	}
	if last := c.lastGenerated(t); last.less(after) {
		after = last
	}
	check(s.Seek(c.ctx, s.topic, 0, c.seek(s.topic, after.next())))
	delete(h.stream(s.topic).groups, s.name)
	g := s.state(h)
	g.isUnread, g.last = true, after
}

// destroy returns 1 if the group has existed.
func (s subscription) destroy() int64 {
	h := s.c.lock(s.topic)
	defer h.Unlock()
	if !s.exists() {
		return 0
	}
	delete(h.stream(s.topic).groups, s.name)
	check(s.Delete(s.c.ctx, s.topic))
	return 1
}

// XREADGROUP GROUP group consumer [COUNT count] [BLOCK ms] [NOACK] STREAMS key ... id ...
func (c *client) xreadgroup() {
	c.args.atLeast(6)
	r := c.args.reading(">")
	require(r.hasGroup, "ERR Missing GROUP option for XREADGROUP")
	var all []subscription
	var requests []group.Request
	for _, source := range r.sources {
		s := c.subscription(source.key, r.group)
		s.mustExist() // before any entry is taken
		all = append(all, s)
		requests = append(requests, group.Request{Topic: s.topic, Holder: r.consumer, MustExist: true})
	}
	hasTaken := false // an error would then lose entries
	collect := func(i, size int) (found int64) {
		switch {
		case !r.sources[i].isNew:
			return all[i].history(r, r.sources[i].after, size)
		case c.budget.admit(0, dataShare):
			if found = all[i].take(r, requests[i], size); found == 0 && !hasTaken {
				all[i].reportSkipped()
			}
		case !hasTaken:
			panic(outOfMemory)
		}
		hasTaken = hasTaken || found > 0
		return found
	}
	c.answer(r, collect, func(ctx context.Context) error { return all[0].Wait(ctx, requests...) })
}

// take appends entries that the group has not yet delivered.
func (s subscription) take(r reading, req group.Request, size int) (found int64) {
	for hasRoom := true; hasRoom && found < r.count && len(s.c.out) < size; {
		req.Max = int(min(r.count-found, maxBatch))
		now := s.c.store.Now() // before the delivery: a consumer is at least as idle as its last entries
		ids := s.takeBatch(req)
		if len(ids) == 0 {
			break
		}
		s.update(func(g *groupState) { g.deliver(r.consumer, ids, now) })
		if found += int64(len(ids)); r.noAck {
			s.acknowledge(ids)
		}
		hasRoom = s.c.budget.admit(int64(len(ids))*pendingCost, dataShare)
	}
	return found
}

func (s subscription) takeBatch(req group.Request) (ids []id) {
	defer s.c.borrow(maxEntry)()
	var skipped int
	if s.update(func(g *groupState) { skipped = g.skipped }); skipped > 0 {
		return nil
	}
	var batch group.Batch
	defer batch.Release()
	err := s.TakeFrom(s.c.ctx, req, &batch)
	if len(batch.Corrupt) > 0 { // the error must reach a client before the later entries, so they are given back
		s.update(func(g *groupState) { g.skipped += len(batch.Corrupt) })
		for _, l := range batch.Leases {
			must(s.Extend(s.c.ctx, l, 0))
		}
		return nil
	}
	check(err)
	for _, record := range batch.Records() {
		ids = append(ids, idOf(&record))
		s.c.entry(idOf(&record), record.Body())
	}
	return ids
}

// reportSkipped fails once after the group has passed corrupt entries.
func (s subscription) reportSkipped() {
	var skipped int
	if s.update(func(g *groupState) { skipped, g.skipped = g.skipped, 0 }); skipped > 0 {
		check(fmt.Errorf("the group has skipped %d corrupt entries of '%.128s'; read again to go on", skipped, s.key))
	}
}

func (g *groupState) deliver(consumer string, ids []id, now time.Time) {
	g.isUnread, g.consumers[consumer] = false, now
	for _, i := range ids {
		if g.times[int64(i.seq)] = i.ms; g.last.less(i) {
			g.last = i
		}
	}
}

// idAt returns the ID of a pending entry. Its time is unknownTime if it is gone, and was delivered in an earlier term.
func (s subscription) idAt(offset int64) id {
	known := id{0, uint64(offset)}
	if s.update(func(g *groupState) { known.ms = g.times[offset] }); known.ms == 0 {
		known = s.c.firstID(s.topic, offset, offset+1)
	}
	if known == maxID {
		return id{unknownTime, uint64(offset)}
	}
	return known
}

// names reports whether an ID is that of the entry at its offset. It may be from another stream, or from before a DEL.
func (s subscription) names(given id) bool {
	known := s.idAt(int64(given.seq % math.MaxInt64))
	return known == given || known == id{unknownTime, given.seq}
}

// acknowledge returns how many of the entries were pending.
func (s subscription) acknowledge(ids []id) (count int64) {
	for part := range slices.Chunk(ids, 8*maxBatch) {
		offsets := make([]int64, len(part))
		for k, i := range part {
			offsets[k] = int64(i.seq)
		}
		count += int64(must(s.AckOffsets(s.c.ctx, s.topic, 0, offsets...)))
		s.update(func(g *groupState) {
			for _, offset := range offsets {
				delete(g.times, offset)
			}
			if g.removed += len(offsets); g.removed > 4*len(g.times)+maxBatch { // a map does not shrink
				g.times, g.removed = maps.Collect(maps.All(g.times)), 0
			}
		})
	}
	return count
}

// XACK key group id ...
func (c *client) xack() {
	c.args.atLeast(3)
	s := c.subscription(c.args.text(), c.args.text())
	var ids []id
	for exists := s.exists(); exists && len(c.args) > 0; {
		if given := c.args.id(); s.names(given) {
			ids = append(ids, given)
		}
	}
	count := s.acknowledge(ids)
	c.sync() // a group goes on without slaves, but after this reply no promotion may repeat the entries
	c.integer(count)
}
