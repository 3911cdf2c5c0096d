package offsets

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/store/statelog"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// The body of a record in work.OffsetQueue is a version byte and any number of items. An item is its kind, topic, group
// and stamp. All but a deletion go on with queue id, offset, epoch, move, generation and results. Numbers are signed
// varints, and a name follows its length.
const recordVersion = 1

// flagDecides is the message flag of a record whose deletion holds only in a log that has confirmed it. The deletions
// in other records have taken effect before.
const flagDecides = 1

// itemKind is the first byte of an item.
type itemKind byte

const (
	deletionItem itemKind = iota
	entryItem
	resultsItem // an entry that counts only with this record: it ends a batch of results, or has a start
)

// maxRecordBody is the size from which on further items get another record. It fits into the smallest usual segment.
const maxRecordBody = 16 << 10

// errMalformed is the error of a body that no node has written.
var errMalformed = fmt.Errorf("%w of commits", statelog.ErrMalformed)

func newRecord() *message.Message {
	body := append(make([]byte, 0, 96), recordVersion)
	return &message.Message{Topic: work.JournalTopic, QueueID: work.OffsetQueue, Body: body}
}

// EmptyRecord implements parts.Groups.
func (*Groups) EmptyRecord() *message.Message { return newRecord() }

func appendHead(b []byte, kind itemKind, topic, group string, stamp int64) []byte {
	b = append(b, byte(kind))
	for _, name := range [...]string{topic, group} {
		b = append(binary.AppendVarint(b, int64(len(name))), name...)
	}
	return binary.AppendVarint(b, stamp)
}

func appendEntry(b []byte, kind itemKind, e *positions.Entry) []byte {
	b = appendHead(b, kind, e.Topic, e.Group, e.Stamp)
	for _, n := range [...]int64{int64(e.Queue), e.Offset, e.Epoch, int64(e.Move), e.Generation, e.Results} {
		b = binary.AppendVarint(b, n)
	}
	return b
}

// recordOfResults returns the record that ends a batch of results.
func recordOfResults(e *positions.Entry) *message.Message {
	m := newRecord()
	m.Body = appendEntry(m.Body, resultsItem, e)
	return m
}

// recordsOf returns the records with some changes.
func recordsOf(changes positions.Changes) (all []*message.Message) {
	last := func() *message.Message {
		if len(all) == 0 || len(all[len(all)-1].Body) >= maxRecordBody {
			all = append(all, newRecord())
		}
		return all[len(all)-1]
	}
	for _, d := range changes.Deletions {
		m := last()
		m.Body = appendHead(m.Body, deletionItem, d.Topic, d.Group, d.Stamp)
	}
	for i := range changes.Entries {
		m := last()
		m.Body = appendEntry(m.Body, entryItem, &changes.Entries[i])
	}
	return all
}

// decoder reads a body. After a malformed part it returns zeros.
type decoder struct {
	rest        []byte
	isMalformed bool
}

// number reads a number between two bounds.
func (d *decoder) number(low, high int64) int64 {
	value, n := binary.Varint(d.rest)
	if d.isMalformed = d.isMalformed || n <= 0 || value < low || value > high; d.isMalformed {
		return 0
	}
	d.rest = d.rest[n:]
	return value
}

func (d *decoder) name() string {
	length := d.number(0, math.MaxInt32)
	if d.isMalformed = d.isMalformed || length > int64(len(d.rest)); d.isMalformed {
		return ""
	}
	name := string(d.rest[:length])
	d.rest = d.rest[length:]
	return name
}

// decodeRecord returns the changes in a record. It returns none if one is invalid.
func decodeRecord(v *message.View) (changes positions.Changes, err error) {
	body := v.Body()
	if len(body) == 0 || body[0] != recordVersion {
		return changes, fmt.Errorf("%w at physical offset %d: unknown version", errMalformed, v.PhysicalOffset())
	}
	for d := (decoder{rest: body[1:]}); len(d.rest) > 0; {
		at, kind := len(body)-len(d.rest), itemKind(d.rest[0])
		d.rest, d.isMalformed = d.rest[1:], kind > resultsItem
		e := positions.Entry{Key: positions.Key{Topic: d.name(), Group: d.name()}, Stamp: d.number(0, math.MaxInt64-1)}
		if kind == deletionItem {
			deletion := positions.Deletion{Topic: e.Topic, Group: e.Group, Stamp: e.Stamp}
			if v.Flag() == flagDecides {
				deletion.Record = endOf(v)
			}
			changes.Deletions = append(changes.Deletions, deletion)
		} else {
			e.Queue, e.Offset = int32(d.number(0, math.MaxInt32)), d.number(0, math.MaxInt64)
			e.Epoch, e.Move = d.number(-1, math.MaxInt64), positions.Move(d.number(0, int64(positions.Replaced)))
			e.Generation, e.Results = d.number(0, math.MaxInt64), d.number(0, v.PhysicalOffset())
			if kind == resultsItem {
				e.Results = endOf(v)
			}
			changes.Entries = append(changes.Entries, e)
		}
		if d.isMalformed {
			const format = "%w at physical offset %d: the item at byte %d of its body is invalid"
			return positions.Changes{}, fmt.Errorf(format, errMalformed, v.PhysicalOffset(), at)
		}
	}
	return changes, nil
}

// endOf returns the physical offset after a record.
func endOf(v *message.View) int64 { return v.PhysicalOffset() + int64(v.Size()) }
