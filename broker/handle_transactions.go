package broker

import (
	"time"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/internal/transaction"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/message"
)

// TransactionOptions configure the check-back, in which the broker asks a producer for the result of an open
// transaction. A field with the zero value has its default.
type TransactionOptions struct {
	// Timeout is the age of a transaction at its first check, unless its message has the property
	// CHECK_IMMUNITY_TIME_IN_SECONDS. 0: 6 s.
	Timeout time.Duration
	// CheckInterval is the time between two checks. 0: 30 s.
	CheckInterval time.Duration
	// MaxChecks is the number of checks after which the message moves to TRANS_CHECK_MAX_TIME_TOPIC. A check also
	// counts if no producer of the group is connected. A later commit still delivers the message. 0: 15.
	MaxChecks int
	// MaxOpen is the number of open transactions from which new ones are refused. They are counted once a second, and
	// each takes about 100 bytes of memory. 0: 1,000,000.
	MaxOpen int
}

func (b *Broker) openTransactions() (err error) {
	b.transactions, err = transaction.Open(transaction.Options{
		Settings:   transaction.Settings(b.o.Transactions),
		BrokerName: b.o.Name,
		Host:       b.host,
		Store:      b.store,
		Journal:    b.journal,
		Tables:     b.tables,
		Producers:  b.producers,
		Logger:     b.o.Logger,
		Progress:   b.offsets.Progress,
		Bounds:     b.offsets.Bounds,
		MayPublish: b.mayPublish,
	})
	return err
}

// endTransaction handles END_TRANSACTION. The first commit or rollback counts, and later ones have no effect. Producers
// do not wait for the answer: after a failure, the next check repeats the request. Source: EndTransactionProcessor.
func (b *Broker) endTransaction(r *remoting.Request, _ *remoting.Command) error {
	h := protocol.Header{Fields: r.Fields}
	producerGroup := h.String("producerGroup")
	result := h.Int32("commitOrRollback")
	decision := transaction.Decision{
		Commit:         result == message.SysFlagCommit,
		QueueOffset:    h.Int64("tranStateTableOffset"),
		PhysicalOffset: h.Int64("commitLogOffset"),
		ProducerGroup:  producerGroup,
		TransactionID:  h.OptionalString("transactionId"),
		MessageID:      h.OptionalString("msgId"),
	}
	if h.Err != nil || result == 0 { // 0: the producer does not know the result yet
		return h.Err
	}
	if result != message.SysFlagCommit && result != message.SysFlagRollback {
		return protocol.Refuse(remoting.InvalidParameter, "field commitOrRollback is %d, not 0, 8 or 12", result)
	}
	if err := b.requireMaster(); err != nil {
		return err
	}
	authorize := func(half *message.View) error { return b.authorizeRecord(r, half, lookupPatience) }
	return b.transactions.End(b.ctx, decision, authorize)
}
