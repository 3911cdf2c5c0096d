package dedup

import (
	"bytes"
	"hash/maphash"
	"strconv"

	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// Prefixes of the topics with a group's retries and dead letters. Source: MixAll.
var retryPrefix, deadPrefix = []byte("%RETRY%"), []byte("%DLQ%")

// digest stands for a topic and a unique key. It has 127 bits from random seeds, so that two keys never collide in
// practice, and no client can make them. The body of a client's message changes 64 of them. The zero value is no key.
type digest [2]uint64

// unqueued is the other bit, in the second half of a digest. It marks a record that waits for its time or its
// transaction, so that its queue offset is none of its destination. An entry has no other room for that.
const unqueued = 1 << 63

// isSameKey reports whether two digests stand for the same topic and unique key.
func (d digest) isSameKey(other digest) bool {
	return d[0] == other[0] && (d[1]^other[1])&^unqueued == 0
}

func (d digest) isQueued() bool { return d[1]&unqueued == 0 }

// key is the unique key of a record.
type key struct {
	digest digest
	topic  []byte // of the destination; a part of the record
	queue  int32  // of the destination
}

func (k *key) exists() bool { return k.digest != digest{} }

// keyOf returns the key of a record. It is the one rule for appends, for the copy of a slave and for Open.
//
// A message that waits for its time or its transaction counts for the topic that it is bound for. A consumer's retry,
// a dead letter and the end of a transaction have no key: they repeat that of an earlier message on purpose.
//
// RocketMQ's clients derive their keys from an address, a process id, the time and a counter. Equal containers thus
// give one key to different messages, so the key of a client's message includes its body. A compressed body counts as
// it was sent: the client compresses it the same way for a retry.
func (w *Window) keyOf(v *message.View) key { return w.keyWithBody(v, v.Body()) }

// keyWithBody is keyOf for a record whose body is given apart.
func (w *Window) keyWithBody(v *message.View, body []byte) key {
	unique := v.UniqueKey()
	ends := v.Transaction() == message.SysFlagCommit || v.Transaction() == message.SysFlagRollback
	if unique == nil || ends || v.ReconsumeTimes() > 0 {
		return key{}
	}
	k := key{topic: v.Topic(), queue: v.QueueID()}
	isWaiting := w.o.IsWaiting(k.topic)
	if isWaiting {
		queue, _ := strconv.ParseInt(string(v.Property(work.PropQueue)), 10, 32) // 0 if it is invalid
		k.topic, k.queue = v.Property(work.PropTopic), int32(queue)
	}
	if bytes.HasPrefix(k.topic, retryPrefix) || bytes.HasPrefix(k.topic, deadPrefix) {
		return key{}
	}
	for i, seeds := range &w.seeds {
		k.digest[i] = maphash.Bytes(seeds.topic, k.topic) ^ maphash.Bytes(seeds.key, unique)
	}
	k.digest[1] &^= unqueued
	if isWaiting || !v.Queued() {
		k.digest[1] |= unqueued
	}
	if w.o.ClientMark != "" && v.Property(w.o.ClientMark) != nil {
		k.digest[0] ^= maphash.Bytes(w.bodySeed, body) // this half selects the bucket, so chains stay short
	}
	return k
}
