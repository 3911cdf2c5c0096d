package keyvalue

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strconv"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/message"
)

// Version identifies a value: see kv.Version.
type Version int64

// These are the expected versions that no value has.
const (
	Absent Version = 0
	Any    Version = -1
)

// VersionAt returns the version of a change whose record has a physical offset.
func VersionAt(physical int64) Version { return Version(physical + 1) }

// position reverses VersionAt.
func (v Version) position() int64 { return int64(v) - 1 }

// MaxKey is the length of the longest key, in bytes.
const MaxKey = 4096

// kind is the type of a record.
type kind uint8

// Users append sets and deletes. The master appends the other kinds, which repeat what the log has had before.
const (
	kindSet kind = iota + 1
	kindDelete
	copyOfValue
	copyOfDeletion
	copyOfLostKey // its value, if it has one, may be outdated, and no read returns it
	copyOfHole    // it has no key, and its value is a tag in 4 bytes
)

func (k kind) isCopy() bool { return k >= copyOfValue }

// change is the body of a record. Numbers are big-endian.
//
//	0   1   kind
//	1   8   version: the expected one in a set or delete, or -1; that of the original in a copy
//	9   2   length of the key
//	11  …   key, and then the value
type change struct {
	kind       kind
	version    Version
	key, value []byte
}

const (
	headBytes = 11
	tagBytes  = 4
)

// Set returns the message that sets a key. An append reports what is invalid in it.
func Set(topic, key string, value []byte, expected Version) *message.Message {
	return change{kindSet, expected, []byte(key), value}.message(topic)
}

// Delete is [Set] for the message that deletes a key.
func Delete(topic, key string, expected Version) *message.Message {
	return change{kindDelete, expected, []byte(key), nil}.message(topic)
}

func (c change) message(topic string) *message.Message {
	body := append(make([]byte, 0, headBytes+len(c.key)+len(c.value)), byte(c.kind))
	body = binary.BigEndian.AppendUint64(body, uint64(c.version))
	key := c.key[:min(len(c.key), MaxKey+1)] // so that its length fits, and Check refuses it
	body = binary.BigEndian.AppendUint16(body, uint16(len(key)))
	return &message.Message{Topic: topic, Tags: tagText(key), Body: append(append(body, key...), c.value...)}
}

// parse returns the change in a body, to which it refers.
func parse(body []byte) (c change, ok bool) {
	if len(body) < headBytes {
		return c, false
	}
	c.kind, c.version = kind(body[0]), Version(binary.BigEndian.Uint64(body[1:]))
	end := headBytes + int(binary.BigEndian.Uint16(body[9:]))
	if end > len(body) || c.kind < kindSet || c.kind > copyOfHole {
		return c, false
	}
	c.key, c.value = body[headBytes:end], body[end:len(body):len(body)]
	return c, c.kind != copyOfHole || len(c.value) == tagBytes
}

// versionAt returns the version that a change has, if its record has a physical offset.
func (c *change) versionAt(physical int64) Version {
	if c.kind.isCopy() {
		return c.version
	}
	return VersionAt(physical)
}

// tag is the hash of a key, as the entry of a queue has it.
type tag int32

// anyTag is the tag of a record whose key may be any.
const anyTag tag = 0

func tagText(key []byte) string { return strconv.FormatUint(uint64(crc32.ChecksumIEEE(key)), 36) }

func tagOf(key string) tag { return tag(message.JavaHash([]byte(tagText([]byte(key))))) }

func (t tag) bytes() []byte { return binary.BigEndian.AppendUint32(nil, uint32(t)) }

// nameOf returns the name of the table with a topic.
func nameOf(topic string) string { return topic[len(consumequeue.TablePrefix):] }

// CheckKey returns an error unless a key has a valid length.
func CheckKey(length int) error {
	if length == 0 || length > MaxKey {
		return fmt.Errorf("%w: the key of a table must have 1 to %d bytes", message.ErrInvalid, MaxKey)
	}
	return nil
}

// Check returns an error unless a message for the topic of a table is a valid set or delete, or a copy that may be one.
func Check(m *message.Message, mayBeCopy bool) error {
	c, ok := parse(m.Body)
	isPlain := m.QueueID == 0 && m.SysFlag == 0
	switch {
	case !ok || !isPlain || m.Tags != tagText(c.key) || c.kind.isCopy() && !mayBeCopy:
		return fmt.Errorf("%w: topic %s is a table, and takes only the messages of package kv", message.ErrInvalid,
			m.Topic)
	case c.version < Any:
		return fmt.Errorf("%w: the expected version is %d, which no key can have", message.ErrInvalid, c.version)
	case c.kind == copyOfHole:
		return nil
	}
	return CheckKey(len(c.key))
}

// ConflictOf returns the conflict of a change whose key has had another version, and has the expected one now. It is
// nil for a message that expects no version.
func ConflictOf(m *message.Message) *ConflictError {
	c, ok := parse(m.Body)
	if !consumequeue.IsTable(m.Topic) || !ok || c.version == Any {
		return nil
	}
	return &ConflictError{Table: nameOf(m.Topic), Key: string(c.key), Expected: c.version, Current: c.version}
}
