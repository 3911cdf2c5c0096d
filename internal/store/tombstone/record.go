package tombstone

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// The body of a deletion record names some queues of one topic. Numbers are big-endian.
//
//	0  1  version
//	1  2  length of the topic
//	3  …  topic
//	…  4  queue id, once for each queue
const (
	version  = 1
	headSize = 3
	idSize   = 4
	// maxBody limits the body of a record with many queues, in bytes.
	maxBody = 32 << 10
)

// errMalformed is the error of a body that no store has written.
var errMalformed = errors.New("malformed deletion record")

// Batches returns the records that delete some queues of a topic. They are one batch, unless they would take more than
// half of a segment. Without queues, that batch is empty.
func Batches(topic string, ids []int32, segmentSize int64) [][]*message.Message {
	limit := min(maxBody, segmentSize/4)
	all := messages(topic, ids, int(limit))
	if len(all) == 0 {
		return [][]*message.Message{nil}
	}
	return slices.Collect(slices.Chunk(all, int(segmentSize/2/limit)))
}

// messages returns the records for some queues, whose bodies have a limit in bytes.
func messages(topic string, ids []int32, limit int) []*message.Message {
	var all []*message.Message
	var last *message.Message
	for _, id := range ids {
		if last == nil || len(last.Body)+idSize > limit {
			head := append(binary.BigEndian.AppendUint16([]byte{version}, uint16(len(topic))), topic...)
			last = &message.Message{Topic: work.JournalTopic, QueueID: work.DeletionQueue, Body: head}
			all = append(all, last)
		}
		last.Body = binary.BigEndian.AppendUint32(last.Body, uint32(id))
	}
	return all
}

// IsRecord reports whether a record is in the queue of deletions.
func IsRecord(v *message.View) bool {
	return v.QueueID() == work.DeletionQueue && string(v.Topic()) == work.JournalTopic
}

// Decode returns the tombstones of a deletion record. It returns none if one is invalid.
func Decode(v *message.View) ([]consumequeue.Deletion, error) {
	body := v.Body()
	if len(body) < headSize || body[0] != version {
		return nil, fmt.Errorf("%w: unknown version", errMalformed)
	}
	first := headSize + int(binary.BigEndian.Uint16(body[1:]))
	if first > len(body) || (len(body)-first)%idSize != 0 {
		return nil, fmt.Errorf("%w: it is cut off at byte %d", errMalformed, len(body))
	}
	one := consumequeue.Deletion{Topic: string(body[headSize:first]), Position: v.PhysicalOffset() + int64(v.Size())}
	var list []consumequeue.Deletion
	for at := first; at < len(body); at += idSize {
		one.QueueID = int32(binary.BigEndian.Uint32(body[at:]))
		// In old logs, a deletion of the journal includes the records of settings.
		isPermanent := work.IsPermanent(one.Topic, one.QueueID) && one.QueueID != work.SettingsQueue
		if !consumequeue.Valid(body[headSize:first], one.QueueID) || isPermanent {
			return nil, fmt.Errorf("%w: the queue at byte %d is invalid", errMalformed, at)
		}
		list = append(list, one)
	}
	return list, nil
}
