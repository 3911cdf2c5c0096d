package transaction

import (
	"errors"
	"testing"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/message"
)

// recheck opens the transaction of the message at a queue offset again.
func (f *fixture) recheck(topic string, offset int64) error {
	must(f.t, f.store.Dispatch(f.t.Context()))
	v, err := f.readRecord(f.t.Context(), topic, offset)
	must(f.t, err)
	return f.Recheck(f.t.Context(), v)
}

func TestRecheckedTransactionEndsOnce(t *testing.T) {
	f := start(t, oneCheck)
	paid, failed := f.begin("paid"), f.begin("failed")
	if f.recheck(protocol.HalfTopic, 0) == nil {
		t.Error("an open transaction is opened again")
	}
	f.abandonAll()
	must(t, errors.Join(f.recheck(protocol.HalfTopic, 0), f.recheck(protocol.AbandonedTopic, 0),
		f.recheck(protocol.AbandonedTopic, 1)))
	f.reopen()
	failed.Commit = false
	must(t, errors.Join(f.end(paid), f.end(failed)))
	failed.Commit = true
	must(t, errors.Join(f.end(paid), f.end(failed)))
	if f.recheck(protocol.AbandonedTopic, 0) == nil || f.recheck(protocol.AbandonedTopic, 1) == nil {
		t.Error("a transaction that has ended is opened again")
	}
	f.expect("T", "paid")
}

func TestLateCommitPreventsRecheck(t *testing.T) {
	f := start(t, oneCheck)
	paid := f.begin("paid")
	f.abandonAll()
	must(t, f.end(paid))
	if f.recheck(protocol.AbandonedTopic, 0) == nil || f.recheck("T", 0) == nil {
		t.Error("a committed transaction is opened again")
	}
	must(t, f.end(paid))
	f.expect("T", "paid")
}

func TestRecheckedTransactionIsAbandonedAgain(t *testing.T) {
	f := start(t, oneCheck)
	paid := f.begin("paid")
	f.abandonAll()
	must(t, f.recheck(protocol.AbandonedTopic, 0))
	f.checkAfter(0)
	f.expect(protocol.AbandonedTopic, "paid") // it has its checks again
	f.abandonAll()
	f.expect(protocol.AbandonedTopic, "paid", "paid")
	if f.recheck(protocol.AbandonedTopic, 0) == nil {
		t.Error("the earlier message opens the transaction again")
	}
	must(t, f.recheck(protocol.AbandonedTopic, 1))
	f.evict()
	must(t, f.end(paid))
	_ = f.end(paid) // retention has deleted all that names it
	f.expect("T", "paid")
}

func TestRecheckOfMessageThatRocketMQHasAbandoned(t *testing.T) {
	f := start(t, oneCheck)
	late := f.begin("paid")
	properties := []message.Property{
		{Name: message.PropUniqueKey, Value: "paid"}, {Name: propProducerGroup, Value: "p"},
		{Name: propChecks, Value: "15"}, {Name: journal.PropTopic, Value: "T"}, {Name: journal.PropQueue, Value: "0"},
	}
	stored := f.append(&message.Message{Topic: protocol.AbandonedTopic, Body: []byte("paid"), Properties: properties})
	must(t, f.recheck(protocol.AbandonedTopic, 0))
	checked := Decision{true, unknownOffset, stored.PhysicalOffset, "p", "paid", ""}
	must(t, errors.Join(f.end(checked), f.end(late)))
	f.expect("T", "paid")
}
