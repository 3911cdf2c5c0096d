package trim

import (
	"encoding/binary"
	"fmt"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/statelog"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// Point is a trim point: it removes the messages of a queue whose records begin below a physical offset.
type Point struct {
	Topic    string
	QueueID  int32
	Physical int64
	// Offset limits the point to the messages below a queue offset, unless it is 0. A master writes such a partial
	// point if it no longer has the record at which the queue is to begin.
	Offset int64
}

// Queue returns the name of the trimmed queue.
func (p Point) Queue() consumequeue.Named { return consumequeue.Named{Topic: p.Topic, ID: p.QueueID} }

// FlagFrees is the message flag of a trim or deletion record that has let its master give up a segment. A full slave
// spends its reserve on it. Readers of those records ignore the flag.
const FlagFrees = 1

// Cause tells who has asked for a trim. Its record has it in the field ReconsumeTimes.
type Cause int32

// The causes of a trim. A record whose writer has not set the field counts as ByUser.
const (
	ByUser Cause = iota
	ByLimit
)

// The body of a trim record is a version byte and one or more points. Numbers are big-endian.
//
//	0   8   physical offset
//	8   4   queue id
//	12  2   length of the topic
//	14  …   topic
//
// With partialVersion, 8 bytes with the queue offset follow each topic.
const (
	version        = 1
	partialVersion = 2
	pointHead      = 14
	offsetBytes    = 8
)

func (p Point) version() byte {
	if p.Offset > 0 {
		return partialVersion
	}
	return version
}

// errMalformed is the error of a body that no store has written.
var errMalformed = fmt.Errorf("%w of trims", statelog.ErrMalformed)

func (p Point) appendTo(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(p.Physical))
	b = binary.BigEndian.AppendUint32(b, uint32(p.QueueID))
	b = binary.BigEndian.AppendUint16(b, uint16(len(p.Topic)))
	if b = append(b, p.Topic...); p.Offset > 0 {
		b = binary.BigEndian.AppendUint64(b, uint64(p.Offset))
	}
	return b
}

// maxBody limits the body of a record with many points, in bytes.
const maxBody = 32 << 10

// Messages returns the trim records with some points. Each fits into a segment.
func Messages(points []Point, segmentSize int64) []*message.Message {
	limit := int(min(maxBody, segmentSize/4))
	var all []*message.Message
	var open [partialVersion + 1]*message.Message // the last record of each version
	for _, p := range points {
		last := open[p.version()]
		if last == nil || len(last.Body)+pointHead+len(p.Topic)+offsetBytes > limit {
			last = &message.Message{Topic: work.JournalTopic, QueueID: work.TrimQueue, Body: []byte{p.version()}}
			all, open[p.version()] = append(all, last), last
		}
		last.Body = p.appendTo(last.Body)
	}
	return all
}

// IsAmong reports whether bytes of a log have a trim or deletion before their first blank or invalid record.
func IsAmong(records []byte) bool {
	n, _ := Leading(records)
	return n > 0
}

// Leading returns how many bytes of a log lead up to the end of the first trim or deletion with [FlagFrees], or else
// of the last one. It stops at a blank or an invalid record.
func Leading(records []byte) (n int, frees bool) {
	for at := 0; !frees; {
		v, err := message.Decode(records[at:])
		if err != nil {
			break
		}
		at += int(v.Size())
		isRemoval := v.QueueID() == work.TrimQueue || v.QueueID() == work.DeletionQueue
		if isRemoval && string(v.Topic()) == work.JournalTopic {
			n, frees = at, v.Flag() == FlagFrees
		}
	}
	return n, frees
}

// decode returns the points in the body of the record at a physical offset. It returns none if one is invalid.
func decode(body []byte, pos int64) ([]Point, error) {
	if len(body) == 0 || body[0] != version && body[0] != partialVersion {
		return nil, fmt.Errorf("%w: unknown version", errMalformed)
	}
	var tail int // bytes after the topic
	if body[0] == partialVersion {
		tail = offsetBytes
	}
	var points []Point
	for at := 1; at < len(body); {
		rest := body[at:]
		if len(rest) < pointHead || len(rest) < pointHead+int(binary.BigEndian.Uint16(rest[12:]))+tail {
			return nil, fmt.Errorf("%w: the point at byte %d is cut off", errMalformed, at)
		}
		topic := rest[pointHead : pointHead+int(binary.BigEndian.Uint16(rest[12:]))]
		p := Point{string(topic), int32(binary.BigEndian.Uint32(rest[8:])), int64(binary.BigEndian.Uint64(rest)), 0}
		if tail > 0 {
			p.Offset = int64(binary.BigEndian.Uint64(rest[pointHead+len(topic):]))
		}
		isInRange := p.Physical >= 0 && p.Physical <= pos && p.version() == body[0]
		if !isInRange || !consumequeue.Valid(topic, p.QueueID) || IsSystemTopic(p.Topic) {
			return nil, fmt.Errorf("%w: the point at byte %d is invalid", errMalformed, at)
		}
		points = append(points, p)
		at += pointHead + len(topic) + tail
	}
	return points, nil
}
