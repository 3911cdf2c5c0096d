package framing

// All records of a batch but the last carry a mark, in the top byte of the prepared transaction offset. RocketMQ's
// broker and clients decode that field and never use it. Unlike SysFlag, it is not copied to the retry or delivery of a
// message. Source: CommitLog, MessageDecoder, AbstractSendMessageProcessor, EndTransactionProcessor.
//
// The other 7 bytes hold the offset that the producer gave. If that is 0, they hold the physical offset of the record,
// so that a copy of the field in another record is no mark. Both values differ from 0x00 and 0xFF in two bits or more.
const (
	markWithPosition = 0xB7
	markWithOffset   = 0xB8

	markShift = 56
	belowMark = 1<<markShift - 1
)

// preparedField returns the stored bytes of the prepared transaction offset.
func preparedField(rec []byte) uint64 {
	at := BodyAt(sysFlagOf(rec)) - 12
	if at+8 > len(rec) {
		return 0
	}
	return be.Uint64(rec[at:])
}

// WithoutMark returns the prepared transaction offset that a field holds.
func WithoutMark(field uint64) int64 {
	switch field >> markShift {
	case markWithPosition:
		return 0
	case markWithOffset:
		return signExtended(field)
	}
	return int64(field)
}

// signExtended returns the number in the 7 lower bytes of a field.
func signExtended(field uint64) int64 { return int64(field<<(64-markShift)) >> (64 - markShift) }

func positionMark(physicalOffset int64) uint64 {
	return markWithPosition<<markShift | uint64(physicalOffset)&belowMark
}

// PreparedOffset returns the prepared transaction offset of a record, without its mark.
func PreparedOffset(rec []byte) int64 { return WithoutMark(preparedField(rec)) }

// BatchContinues reports whether a record has the mark.
func BatchContinues(rec []byte) bool {
	field := preparedField(rec)
	return field != 0 &&
		(field>>markShift == markWithOffset || field == positionMark(int64(be.Uint64(rec[AtPhysical:]))))
}

// CanContinueBatch reports whether [ContinueBatch] can mark a record of message.AppendRecord: its prepared transaction
// offset must fit into 56 bits with its sign.
func CanContinueBatch(rec []byte) bool {
	field := preparedField(rec)
	return signExtended(field) == WithoutMark(field)
}

// ContinueBatch marks a record of message.AppendRecord as followed by another one of its batch. The caller calls
// message.Stamp afterwards, with the same physical offset.
func ContinueBatch(rec []byte, physicalOffset int64) {
	field := positionMark(physicalOffset)
	if given := PreparedOffset(rec); given != 0 {
		field = markWithOffset<<markShift | uint64(given)&belowMark
	}
	be.PutUint64(rec[BodyAt(sysFlagOf(rec))-12:], field)
}
