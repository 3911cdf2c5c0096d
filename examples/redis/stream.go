package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash/maphash"
	"iter"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/message"
)

const (
	maxBatch     = 512 // entries of one read of the store
	slaveTimeout = 5 * time.Second
)

// nameOf returns a valid name of a topic or group for any bytes. A short one stays readable, unless it has
// capitals: a topic is a directory, and some file systems ignore the case.
func nameOf(key string) string {
	if escaped := url.QueryEscape(key); len(escaped) <= 120 && key == strings.ToLower(key) {
		return "r-" + escaped
	}
	return fmt.Sprintf("h-%x", sha256.Sum256([]byte(key)))
}

// shard has the lock of some streams, and what this node remembers of them during one term as the master.
type shard struct {
	sync.Mutex
	term      int64
	lastTimes map[string]int64 // of the newest ID, by topic
	// deliveries has the IDs of pending entries. Without them, XACK would read each entry of a backlog from disk again.
	deliveries map[delivery]id
}

type delivery struct {
	topic, group string
	offset       int64
}

var seed = maphash.MakeSeed()

// lock locks the shard of a topic.
func (s *server) lock(topic string) *shard {
	h := &s.shards[maphash.String(seed, topic)%uint64(len(s.shards))]
	h.Lock()
	if term := s.store.Replica().Term(); h.term != term {
		h.term, h.lastTimes, h.deliveries = term, map[string]int64{}, map[delivery]id{}
	}
	return h
}

// confirm waits until the slaves have all that this master has written. Readers then see it, too.
func (c *client) confirm() {
	ctx, cancel := context.WithTimeout(c.ctx, slaveTimeout)
	defer cancel()
	log := c.store.Replica()
	term, end := log.Term(), log.Ends().Written
	check(log.Await(ctx, func() bool { return log.Ends().Visible >= end }))
	require(log.Term() == term, "READONLY this node is no longer the master")
}

// bounds returns the offset of a stream's first entry, and that after its last one.
func (c *client) bounds(topic string) (first, end int64) {
	first, end, err := c.store.QueueBounds(c.ctx, topic, 0)
	if !errors.Is(err, warmlog.ErrUnknownQueue) {
		check(err)
	}
	return first, end
}

// exists reports whether a key exists, which it also does without entries.
func (c *client) exists(topic string) bool {
	_, end := c.bounds(topic)
	return end > 0 || must(c.marker.Position(c.ctx, topic, 0)).Begun
}

// scan iterates over up to count entries between two offsets. It skips trimmed and corrupt ones.
func (c *client) scan(topic string, from, to, count int64) iter.Seq[*message.View] {
	return func(yield func(*message.View) bool) {
		var batch getmessage.Batch
		defer batch.Release()
		for req := (getmessage.Request{Topic: topic, Offset: from, Verify: true}); req.Offset < to && count > 0; {
			req.MaxMessages = int(min(to-req.Offset, count, maxBatch))
			check(c.store.Get(c.ctx, &req, &batch))
			records := batch.Records()
			for i := range records {
				if records[i].QueueOffset() >= to || !yield(&records[i]) {
					return
				}
			}
			if batch.NextOffset <= req.Offset { // the stream was deleted
				return
			}
			req.Offset, count = batch.NextOffset, count-int64(len(records))
		}
	}
}

// firstID returns the ID of the first entry between two offsets, or maxID if there is none.
func (c *client) firstID(topic string, from, to int64) id {
	for record := range c.scan(topic, from, to, 1) {
		return idOf(record)
	}
	return maxID
}

// lastID returns the ID of a stream's last entry, or 0-0 if it has none.
func (c *client) lastID(topic string) id {
	for first, end := c.bounds(topic); end > first; end-- { // more than once only for corrupt entries
		if last := c.firstID(topic, end-1, end); last != maxID {
			return last
		}
	}
	return id{}
}

// seek returns the offset of the first entry from an ID on, or else the end of the stream, by a binary search. That
// begins around the offset in the ID, so two probes suffice if the ID is from this stream.
func (c *client) seek(topic string, wanted id) int64 {
	low, high := c.bounds(topic)
	if wanted == maxID {
		return high
	}
	for seq := int64(wanted.seq); low < high && wanted.ms > unknownTime; {
		probe := low + (high-low)/2
		if seq >= low && seq <= high {
			probe = max(seq-1, low)
		}
		if found := c.firstID(topic, probe, high); found.less(wanted) {
			low = int64(found.seq) + 1
		} else {
			high = probe
		}
	}
	return low
}
