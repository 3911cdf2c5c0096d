package getmessage

// Status is the outcome of a pull: RocketMQ's GetMessageStatus. The next pull is at [Batch.NextOffset]. Each status
// says whether to continue at once, or to wait first with Store.Register. Store.Pull does both.
type Status uint8

const (
	// Found: the batch has messages. Continue.
	Found Status = iota
	// NoMatchedMessage: the filter rejected all messages that were read. Continue.
	NoMatchedMessage
	// MessageWasRemoving: the messages that were read are no longer in the log, or are corrupt. Continue.
	MessageWasRemoving
	// OffsetFoundNull: the queue is being rebuilt at this offset, or only the archive or a slave has the message and
	// does not answer.
	// Wait.
	OffsetFoundNull
	// OffsetOverflowBadly: the offset is above the end of the queue. Wait: on a master at that end, on a slave at the
	// same offset.
	OffsetOverflowBadly
	// OffsetOverflowOne: the offset is the end of the queue. There is no message yet. Wait.
	OffsetOverflowOne
	// OffsetTooSmall: the offset is below the first message that the queue still has. On a master, continue. A slave
	// does not move the offset: ask the master, or continue at [Batch.MinOffset].
	OffsetTooSmall
	// NoMatchedLogicQueue: the request names no topic, or a negative queue. Stop: no message can arrive.
	NoMatchedLogicQueue
	// NoMessageInQueue: the queue has never had a message, or is unknown. Wait.
	NoMessageInQueue
)

var statusNames = [...]string{"FOUND", "NO_MATCHED_MESSAGE", "MESSAGE_WAS_REMOVING", "OFFSET_FOUND_NULL",
	"OFFSET_OVERFLOW_BADLY", "OFFSET_OVERFLOW_ONE", "OFFSET_TOO_SMALL", "NO_MATCHED_LOGIC_QUEUE", "NO_MESSAGE_IN_QUEUE"}

// String returns RocketMQ's name.
func (s Status) String() string {
	if int(s) < len(statusNames) {
		return statusNames[s]
	}
	return "UNKNOWN"
}

// Role is the role of a store in its replication group.
type Role int32

const (
	Master Role = iota
	Slave
)

// Hint is the reason why a slave did not correct an offset for which it has no message.
type Hint uint8

const (
	// NoHint: the answer is final.
	NoHint Hint = iota
	// NotYet: the slave does not have the offset yet. Wait, or ask the master.
	NotYet
	// AskMaster: the offset is below the slave's first one, or the slave does not know the queue. Only the master
	// knows whether the message exists.
	AskMaster
)

// String returns the hint in a word, "" for none.
func (h Hint) String() string { return [...]string{"", "not-yet", "ask-master"}[h] }

// boundary answers a pull for an offset outside of [min, max). For other offsets, done is false.
//
//	condition        status                 next on a master   next on a slave, hint
//	max = 0          NO_MESSAGE_IN_QUEUE    0                  offset, ask-master
//	offset < min     OFFSET_TOO_SMALL       min                offset, ask-master
//	offset = max     OFFSET_OVERFLOW_ONE    offset             offset, not-yet
//	offset > max     OFFSET_OVERFLOW_BADLY  max                offset, not-yet
//
// A slave does not correct the offset. It can be behind its master, begin later, or not know the queue yet,
// and a correction would make the consumer skip or repeat messages. Source: DefaultMessageStore.getMessage
// and nextOffsetCorrection.
func boundary(role Role, offset, min, max int64) (status Status, next int64, hint Hint, done bool) {
	switch {
	case max == 0:
		status, next, hint = NoMessageInQueue, 0, AskMaster
	case offset < min:
		status, next, hint = OffsetTooSmall, min, AskMaster
	case offset == max:
		status, next, hint = OffsetOverflowOne, offset, NotYet
	case offset > max:
		status, next, hint = OffsetOverflowBadly, max, NotYet
	default:
		return NoMatchedMessage, offset, NoHint, false
	}
	if role == Slave {
		return status, offset, hint, true
	}
	return status, next, NoHint, true
}
