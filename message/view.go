package message

import (
	"bytes"
	"encoding/binary"
	"net/netip"

	"github.com/warmlog/warmlog/internal/files/framing"
)

var be = binary.BigEndian

// View reads a record in place. A view from a store, and each slice that its methods return, is memory of the store:
//
//   - It is read-only. A write, such as decrypting a body in place, kills the process with a fault, or changes the
//     message for other readers.
//   - It is valid until its batch is released or used again, or until the next step of its iteration. Later it has
//     the bytes of other messages, or reading it kills the process.
//
// To keep or change a message, copy it with [View.Clone], bytes.Clone or a conversion to string.
//
// Consumers need [View.Body], [View.Topic], [View.QueueID], [View.QueueOffset], [View.StoreTimestamp],
// [View.Headers], [View.Tags], [View.Keys], [View.UniqueKey] and [View.Property]. [View.DecodedBody] decompresses the
// body, [View.Check] verifies checksums, and [View.Clone] copies the record. The other methods are for code that stores
// or forwards records.
//
// The zero View is invalid. [Decode] checks the structure of the record once. The bytes of a mapped file can change
// later, so accessors check the lengths that they use again. If these exceed the record, they return nil, 0 or an
// invalid address.
type View struct {
	raw []byte // at least framing.MinSize bytes
}

// Decode returns a view of the record at the beginning of b. It checks the magic number and all lengths, but neither
// the checksums ([View.Check]) nor the physical offset ([View.At]). It copies and allocates nothing.
func Decode(b []byte) (View, error) {
	if len(b) < framing.BlankSize {
		return View{}, ErrTruncated
	}
	size, magic := framing.Size(b)
	switch {
	case magic != framing.MagicV1 && magic != framing.MagicV2:
		return View{}, ErrMagic
	case size < framing.MinSize:
		return View{}, ErrSize
	case int(size) > len(b):
		return View{}, ErrTruncated
	}
	v := View{b[:size:size]}
	if _, ok := v.properties(); !ok {
		return View{}, ErrLengths
	}
	return v, nil
}

// Clone returns a view of a copy of the record, which stays valid after a batch is released or an iteration continues.
func (v *View) Clone() View { return View{bytes.Clone(v.raw)} }

// Raw returns the whole record. The bytes are read-only, and valid only as long as the [View].
func (v *View) Raw() []byte { return v.raw }

// Size returns the size of the record.
func (v *View) Size() int32 { return int32(len(v.raw)) }

// Version returns 1 or 2.
func (v *View) Version() int {
	if be.Uint32(v.raw[framing.AtMagic:]) == framing.MagicV2 {
		return 2
	}
	return 1
}

// BodyCRC returns the stored checksum of the body.
func (v *View) BodyCRC() uint32 { return be.Uint32(v.raw[framing.AtBodyCRC:]) }

// QueueID returns the number of the queue within the topic.
func (v *View) QueueID() int32 { return int32(be.Uint32(v.raw[framing.AtQueueID:])) }

// Flag returns the flag of the application.
func (v *View) Flag() int32 { return int32(be.Uint32(v.raw[framing.AtFlag:])) }

// QueueOffset returns the offset of the message in its queue.
func (v *View) QueueOffset() int64 { return int64(be.Uint64(v.raw[framing.AtQueueOffset:])) }

// PhysicalOffset returns the offset in the commit log that is stored in the record.
func (v *View) PhysicalOffset() int64 { return int64(be.Uint64(v.raw[framing.AtPhysical:])) }

// SysFlag returns the system flags.
func (v *View) SysFlag() int32 { return int32(be.Uint32(v.raw[framing.AtSysFlag:])) }

// BornTimestamp returns the time of the producer in ms since 1970.
func (v *View) BornTimestamp() int64 { return int64(be.Uint64(v.raw[framing.AtBornTimestamp:])) }

// StoreTimestamp returns the time of the append in ms since 1970.
func (v *View) StoreTimestamp() int64 {
	return int64(be.Uint64(v.raw[framing.AtBornHost+framing.BornHostSize(v.SysFlag()):]))
}

// BornHost returns the address of the producer.
func (v *View) BornHost() netip.AddrPort {
	return hostOf(v.raw[framing.AtBornHost : framing.AtBornHost+framing.BornHostSize(v.SysFlag())])
}

// StoreHost returns the address of the broker that stored the message.
func (v *View) StoreHost() netip.AddrPort { return hostOf(v.storeHost()) }

func (v *View) storeHost() []byte {
	flag := v.SysFlag()
	from, to := framing.AtBornHost+framing.BornHostSize(flag)+8, framing.BodyAt(flag)-16
	if to > len(v.raw) {
		return nil
	}
	return v.raw[from:to:to]
}

// ReconsumeTimes returns the number of times that consumers have sent the message back.
func (v *View) ReconsumeTimes() int32 {
	at := framing.BodyAt(v.SysFlag()) - 16
	if at+4 > len(v.raw) {
		return 0
	}
	return int32(be.Uint32(v.raw[at:]))
}

// PreparedTransactionOffset returns the physical offset of the prepared message of a committed transaction.
// The mark of a batch, which shares the field, is no part of it: see [View.BatchContinues].
func (v *View) PreparedTransactionOffset() int64 { return framing.PreparedOffset(v.raw) }

// BatchContinues reports whether the next record of the log belongs to the same batch. It is false for the last record
// of a batch, and for a message that was appended alone.
func (v *View) BatchContinues() bool { return framing.BatchContinues(v.raw) }

// Body returns the stored body, which may be compressed: see [View.DecodedBody].
//
// The bytes are read-only: a write can kill the process. They are valid only until the batch is released or the
// iteration continues. Copy them to change or keep them.
func (v *View) Body() []byte {
	from, to, _ := v.body()
	return v.raw[from:to:to]
}

// Topic returns the topic's bytes. They are read-only, and valid only as long as the [View].
func (v *View) Topic() []byte {
	from, to, _ := v.topic()
	return v.raw[from:to:to]
}

// Properties returns the encoded properties. They are read-only, and valid only as long as the [View].
func (v *View) Properties() Properties {
	from, _ := v.properties()
	return Properties(v.raw[from:])
}

// Property returns the value of a property, or nil if it is absent or empty. The bytes are read-only, and valid only
// as long as the [View].
func (v *View) Property(name string) []byte { return v.Properties().Get(name) }

// Tags returns the tag that was stored from [Message.Tags], or nil if the message has none. The bytes are read-only,
// and valid only as long as the [View].
func (v *View) Tags() []byte { return v.Property(PropTags) }

// Keys returns the keys that were stored from [Message.Keys], separated by spaces, or nil if the message has none. The
// bytes are read-only, and valid only as long as the [View].
func (v *View) Keys() []byte { return v.Property(PropKeys) }

// UniqueKey returns the key that was stored from [Message.UniqueKey], or the id that a client of RocketMQ has given the
// message. It returns nil if there is neither. The bytes are read-only, and valid only as long as the [View].
func (v *View) UniqueKey() []byte { return v.Property(PropUniqueKey) }

// Transaction returns the transaction bits of SysFlag: 0, [SysFlagPrepared],
// [SysFlagCommit] or [SysFlagRollback].
func (v *View) Transaction() int32 { return v.SysFlag() & SysFlagTransactionMask }

// Queued reports whether the record has an entry in its consume queue. Prepared and rollback records have none.
func (v *View) Queued() bool {
	return v.SysFlag()&SysFlagPrepared == 0 // also set in rollback records
}

// body, topic and properties return the positions of the three parts of variable length. ok is false if the lengths
// exceed the record or, for properties, do not add up to it.

func (v *View) body() (from, to int, ok bool) {
	if from, to = bodyOf(v.raw); to > len(v.raw) {
		return 0, 0, false
	}
	return from, to, true
}

// bodyOf returns the position of the body. to exceeds a record whose lengths are wrong. Each check of a record calls
// it, so it must stay small enough to be inlined.
func bodyOf(raw []byte) (from, to int) {
	from = framing.MinHeader
	// With a branch, the load of the length need not wait for that of the flags.
	if flag := int32(raw[framing.AtSysFlag+3]); flag&(SysFlagBornHostV6|SysFlagStoreHostV6) != 0 {
		if from = framing.BodyAt(flag); from > len(raw) {
			return from, from
		}
	}
	return from, from + int(be.Uint32(raw[from-4:])) // a negative length is larger than any record
}

func (v *View) topic() (from, to int, ok bool) {
	raw := v.raw
	_, at := bodyOf(raw)
	if at+2 > len(raw) { // at least two bytes of properties follow
		return 0, 0, false
	}
	from, n := at+1, int(raw[at])
	if n > framing.MaxTopicV1 { // the lengths are signed in Java: a record with a longer topic cannot be written
		return 0, 0, false
	}
	if be.Uint32(raw[framing.AtMagic:]) == framing.MagicV2 {
		from, n = at+2, n<<8|int(raw[at+1])
	}
	if n > len(raw)-from {
		return 0, 0, false
	}
	return from, from + n, true
}

func (v *View) properties() (from int, ok bool) {
	if _, at, ok := v.topic(); ok && endsWithProperties(v.raw, at) {
		return at + 2, true
	}
	return len(v.raw), false
}

// endsWithProperties reports whether the length of the properties at a position covers the rest of a record.
func endsWithProperties(raw []byte, at int) bool {
	n := len(raw) - at - 2
	return uint(n) <= MaxProperties && int(be.Uint16(raw[at:])) == n
}

// ViewOf returns a view of a whole record without any check, for bytes that the caller has encoded or checked itself.
func ViewOf(rec []byte) View { return View{rec} }

// Whole reports whether the record is complete. In a truncated file the rest of the last page reads as zeros,
// but properties never end with a zero byte. Without properties, the lengths must match the size.
func (v *View) Whole() bool {
	if v.raw[len(v.raw)-1] != 0 {
		return true // and so are all bytes before it
	}
	from, ok := v.properties()
	return ok && from == len(v.raw)
}

// Is reports whether the record is message off of a queue: its own queue, or one of its multi-dispatch properties (see
// [View.Places]). A record whose lengths do not add up is no message.
func (v *View) Is(topic string, queueID int32, off int64) bool {
	from, to, ok := v.topic()
	if !ok || !endsWithProperties(v.raw, to) {
		return false
	}
	if v.QueueID() == queueID && string(v.raw[from:to]) == topic {
		return v.QueueOffset() == off && v.Queued()
	}
	return v.dispatchedTo(topic, queueID, off)
}
