package warmlog

import (
	"context"
	"fmt"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/message"
)

// A consumer that copies the properties of its input also copies the unique key. That key identifies the input, so
// results that share it are not repeats of each other. This file tells such results from those that have a key in order
// to be left out: see PutOptions.Commit.
//
// That takes the keys of the input, and no append may wait for a read. So a batch with a commit and duplicates makes
// two attempts, like one with a batchKey. A batch without duplicates reads nothing.

// errInputUnread ends the first attempt.
var errInputUnread = fmt.Errorf("%w: perhaps by a copy", errOriginalUnread)

// inheritance tells when a result is stored although its key is taken. With the zero value it never is.
type inheritance uint8

const (
	// sharedKey: if an earlier result of its batch has taken it. The consumer has set UniqueKey to the key of an input
	// with several results. They are left out together if that input is processed again.
	sharedKey inheritance = iota + 1
	// copiedKey: always. The key came with the properties, or the input itself has taken it.
	copiedKey
)

// inheritedKeys has an element for each result of a batch.
type inheritedKeys []inheritance

// keeps is dedup.Batch.Keeps.
func (k inheritedKeys) keeps(result int, isTakenInBatch bool) bool {
	return k[result] == copiedKey || k[result] == sharedKey && isTakenInBatch
}

// readInheritedKeys compares the keys of results with those of their input. If a part of the input is gone, any key may
// be from there: a repeated result is better than a lost one.
func (s *Store) readInheritedKeys(ctx context.Context, c *Commit, results []*message.Message) inheritedKeys {
	type topicKey struct{ topic, key string }
	inputs, outputs := map[string]int{}, map[topicKey]int{}
	for _, m := range results {
		inputs[uniqueKeyOf(m)] = 0
		outputs[topicKey{m.Topic, uniqueKeyOf(m)}]++
	}
	isWhole := s.countKeys(context.WithoutCancel(ctx), c, inputs) // a consumer may stop its loop in its last batch
	all := make(inheritedKeys, len(results))
	for i, m := range results {
		switch key := uniqueKeyOf(m); {
		case isWhole && inputs[key] == 0:
		case m.UniqueKey == "" || m.Topic == c.Topic:
			all[i] = copiedKey
		case outputs[topicKey{m.Topic, key}] > inputs[key]:
			all[i] = sharedKey
		}
	}
	return all
}

// countKeys counts how many messages of a commit have each key of a map. It reports whether it could read all of them.
func (s *Store) countKeys(ctx context.Context, c *Commit, counts map[string]int) (isWhole bool) {
	var b getmessage.Batch
	defer b.Release()
	count := func() {
		for _, v := range b.Records() {
			if _, isWanted := counts[string(v.UniqueKey())]; isWanted {
				counts[string(v.UniqueKey())]++
			}
		}
	}
	req := getmessage.Request{Group: c.Group, Topic: c.Topic, QueueID: c.QueueID, Offset: c.From, Verify: true}
	for isWhole = true; req.Offset < c.To; req.Offset = b.NextOffset {
		req.MaxMessages = int(min(c.To-req.Offset, 1024))
		if _, err := s.get(ctx, &req, &b); err != nil || b.NextOffset <= req.Offset {
			return false
		}
		isWhole = getmessage.Guard(count) == nil && isWhole && int64(len(b.Records())) == b.NextOffset-req.Offset
	}
	return isWhole
}

// uniqueKeyOf returns the key of a message, from its field or its last property of that name.
func uniqueKeyOf(m *message.Message) string {
	key := m.UniqueKey
	for _, p := range m.Properties {
		if p.Name == message.PropUniqueKey && p.Value != "" {
			key = p.Value
		}
	}
	return key
}
