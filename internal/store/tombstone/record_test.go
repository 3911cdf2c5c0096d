package tombstone_test

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/tombstone"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// decode returns the tombstones of a message at the beginning of a log.
func decode(m *message.Message) ([]consumequeue.Deletion, error) {
	m.BornHost = netip.MustParseAddrPort("127.0.0.1:1")
	v := message.ViewOf(message.AppendRecord(nil, m, m.BornHost, false))
	return tombstone.Decode(&v)
}

func TestManyQueuesAreSplitIntoRecords(t *testing.T) {
	var ids, got []int32
	for id := range int32(100_000) {
		ids = append(ids, id)
	}
	batches := tombstone.Batches(topic, ids, 1<<20)
	if len(batches) != 1 {
		t.Errorf("%d batches", len(batches))
	}
	for _, m := range batches[0] {
		list, err := decode(m)
		if must(t, err); len(m.Body) > 32<<10 {
			t.Errorf("a body has %d bytes", len(m.Body))
		}
		for _, one := range list {
			got = append(got, one.QueueID)
		}
	}
	if !slices.Equal(got, ids) {
		t.Errorf("the records name %d of %d queues", len(got), len(ids))
	}
}

func TestMalformedRecordDeletesNothing(t *testing.T) {
	valid := tombstone.Batches(topic, []int32{0, 1}, 1<<20)[0][0].Body
	for name, body := range map[string][]byte{
		"empty":              nil,
		"a later version":    slices.Concat([]byte{2}, valid[1:]),
		"cut within a topic": valid[:5],
		"cut within an id":   valid[:len(valid)-1],
		"another directory":  tombstone.Batches("../orders", []int32{0}, 1<<20)[0][0].Body,
		"the deletions' own": tombstone.Batches(work.JournalTopic, []int32{0, work.DeletionQueue}, 1<<20)[0][0].Body,
	} {
		if list, err := decode(&message.Message{Topic: work.JournalTopic, Body: body}); err == nil || len(list) > 0 {
			t.Errorf("%s: %v, %v", name, list, err)
		}
	}
}
