package framing

import "slices"

// PropCall is the property that names the forwarded call which has written a record: see work.Call. Like the checksum
// it belongs to one record, so message.AppendRecord leaves it out of a copy.
const PropCall = "__CALL#"

// CallBytes is the size of that property without its value.
const CallBytes = len(PropCall) + 2

// AddCall adds that property to the last record of a buffer, which begins at an index and ends with the space for its
// checksum. It reports false, and changes nothing, if the properties have no room.
func AddCall(buf []byte, from int, value []byte) (_ []byte, ok bool) {
	rec := buf[from:]
	body := BodyAt(sysFlagOf(rec))
	at := body + int(be.Uint32(rec[body-4:])) // of the topic's length, and then of that of the properties
	if be.Uint32(rec[AtMagic:]) == MagicV2 {
		at += 2 + int(be.Uint16(rec[at:]))
	} else {
		at += 1 + int(rec[at])
	}
	added := CallBytes + len(value)
	properties := int(be.Uint16(rec[at:])) + added
	if properties > MaxProperties {
		return buf, false
	}
	be.PutUint16(rec[at:], uint16(properties))
	be.PutUint32(rec, uint32(len(rec)+added))
	space := *checksumAt(rec)
	buf = slices.Grow(buf, added)[:len(buf)-PropCRCSize]
	buf = append(append(append(buf, PropCall...), nameEnd), value...)
	return append(append(buf, valueEnd), space[:]...), true
}
