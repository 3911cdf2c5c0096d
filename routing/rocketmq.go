package routing

// MasterID is the broker id of a master.
const MasterID = 0

// Broker is the broker that answers a pull.
type Broker struct {
	ID          int64
	Slave       bool
	SlaveRead   bool // consumers may read from slaves (slaveReadEnable)
	InContainer bool // several brokers share the process, and consumers are not sent to others (inBrokerContainer)
	// MinID is the lowest id of the live brokers with the same name, if slaves may act as master
	// (enableSlaveActingMaster); otherwise 0.
	MinID int64
	// OffsetCheck lets a slave correct the offsets of consumers (offsetCheckInSlave). With [Rules], a slave only
	// corrects offsets below its first message, and only while it has no master, which may have older messages.
	OffsetCheck bool
	// ReturnBelow is how many unread bytes a consumer at a slave may have left when it returns to the master: see
	// [Steady]. 0: 1 MiB. RocketMQ4 and RocketMQ5 ignore it.
	ReturnBelow int64
}

// Group has the brokers that a consumer group reads from. RocketMQ's defaults are 0 and 1.
type Group struct {
	BrokerID int64 // brokerId
	WhenSlow int64 // for consumers that are far behind (whichBrokerWhenConsumeSlowly)
}

// Status is the result of a pull: RocketMQ's GetMessageStatus, in the same order.
type Status uint8

const (
	Found Status = iota
	NoMatchedMessage
	MessageWasRemoving
	OffsetFoundNull
	OffsetOverflowBadly
	OffsetOverflowOne
	OffsetTooSmall
	NoMatchedLogicQueue
	NoMessageInQueue
	// OffsetReset is not in GetMessageStatus: an operator has reset the progress of the consumer group.
	OffsetReset
)

// Pull is the result of a pull.
type Pull struct {
	Status  Status
	Offset  int64 // requested queue offset
	Suggest bool  // the next messages should be read from a slave
	// Next is the physical offset of the record that the next pull reads, and End is the end of the log. They are equal
	// if there is no such record yet. RocketMQ4 and RocketMQ5 ignore them.
	Next, End int64
}

// Answer is the answer to a pull.
type Answer struct {
	Code   int32 // such as Success
	Broker int64 // id of the broker for the next pull, or NoBroker
}

// NoBroker is the Broker of an answer that suggests none.
const NoBroker = -1

// Code returns the code for the status of a pull. A pull with the code PullNotFound is held first, if it may
// be.
//
//	FOUND                                    success
//	NO_MATCHED_MESSAGE, MESSAGE_WAS_REMOVING retry immediately
//	OFFSET_FOUND_NULL, OFFSET_OVERFLOW_ONE   not found
//	NO_MATCHED_LOGIC_QUEUE, NO_MESSAGE_IN_QUEUE
//	                                         not found if the offset is 0, else offset moved
//	OFFSET_OVERFLOW_BADLY, OFFSET_TOO_SMALL, OFFSET_RESET
//	                                         offset moved
//
// Source: PullMessageProcessor.composeResponseHeader.
func Code(p Pull) int32 {
	switch p.Status {
	case Found:
		return Success
	case NoMatchedMessage, MessageWasRemoving:
		return PullRetryImmediately
	case OffsetFoundNull, OffsetOverflowOne:
		return PullNotFound
	case NoMatchedLogicQueue, NoMessageInQueue:
		if p.Offset == 0 {
			return PullNotFound
		}
	}
	return PullOffsetMoved
}

// RocketMQ5 answers like RocketMQ 5.3.
//
//	role    slaveRead  suggest  MinID  status         code          id
//	master  false      any      any    any            by status     0
//	master  true       false    any    any            by status     the group's BrokerID
//	master  true       true     any    any            by status     the group's WhenSlow
//	slave   false      any      any    any            system busy   none: the store is not read
//	slave   true       true     any    any            by status     the group's WhenSlow
//	slave   true       false    0      found          success       0
//	slave   true       false    0      other          retry         0
//	slave   true       false    other  any            by status     the group's BrokerID
//	slave   true       as above, but instead of "offset moved", without OffsetCheck:
//	                                                  retry         the group's BrokerID
//
// In a container, the id is 0 instead of WhenSlow or BrokerID, except in the last row.
//
// These rules have two known problems. If MinID is 0, a consumer at the end of a slave's log retries without a pause,
// even if there is no master. And consumers stay with a slave that refuses them: see [Table.Failed].
//
// Source: PullMessageProcessor.rejectRequest and composeResponseHeader, and DefaultPullMessageResultHandler.
func RocketMQ5(b Broker, g Group, p Pull) Answer {
	if b.Slave && !b.SlaveRead {
		return Answer{SystemBusy, NoBroker}
	}
	a := Answer{Code(p), MasterID}
	if b.SlaveRead && !b.InContainer {
		a.Broker = g.choose(p)
	}
	if b.ID != MasterID && !p.Suggest && b.MinID == MasterID {
		a.Broker = MasterID
		if p.Status != Found {
			a.Code = PullRetryImmediately
		}
	}
	return b.unchecked(g, a)
}

// RocketMQ4 answers like RocketMQ 4.9, which has no containers and no acting masters. Slaves serve pulls even without
// SlaveRead.
//
//	role    slaveRead  suggest  code          id
//	any     false      any      by status     0
//	any     true       false    by status     the group's BrokerID
//	any     true       true     by status     the group's WhenSlow
//	slave   as above, but instead of "offset moved", without OffsetCheck:
//	                            retry         the group's BrokerID
//
// Source: PullMessageProcessor of 4.9.8.
func RocketMQ4(b Broker, g Group, p Pull) Answer {
	a := Answer{Code(p), MasterID}
	if b.SlaveRead {
		a.Broker = g.choose(p)
	}
	return b.unchecked(g, a)
}

// choose returns the broker that the group's settings name for the next pull.
func (g Group) choose(p Pull) int64 {
	if p.Suggest {
		return g.WhenSlow
	}
	return g.BrokerID
}

// unchecked replaces "offset moved" by "retry immediately" at a slave without OffsetCheck: it may only lack messages
// that the master has.
func (b Broker) unchecked(g Group, a Answer) Answer {
	if a.Code == PullOffsetMoved && b.Slave && !b.OffsetCheck {
		return Answer{PullRetryImmediately, g.BrokerID}
	}
	return a
}
