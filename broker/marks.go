package broker

import (
	"bytes"
	"context"
	"errors"
	"strconv"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/schedule/journal"
)

// A RocketMQ broker keeps the state of transactions as marks, and as the progress of transactionGroup. This file converts
// that state in both directions. Marks and copies of half messages have journal.PropSource if this broker wrote them.

// resumeTransactions ends the transactions that a RocketMQ broker has marked. It has work only once per term, and must
// succeed before this broker appends a mark.
func (b *Broker) resumeTransactions(ctx context.Context) error {
	t := &b.transactions
	t.mu.Lock()
	defer t.mu.Unlock()
	term := b.store.Replica().Term()
	if term == t.term {
		return nil
	}
	t.inherited.Store(b.store.Replica().Ends().Written)
	err := b.importMarks(ctx)
	if err == nil {
		t.term = term
	}
	return err
}

func (b *Broker) importMarks(ctx context.Context) error {
	low, high, err := b.bounds(protocol.MarkTopic, 0)
	if err != nil || low == high {
		return err
	}
	var below int64
	switch last, err := b.transactionRecord(ctx, protocol.MarkTopic, high-1); {
	case errors.Is(err, warmlog.ErrCorrupt): // reported below
	case err != nil || last.Property(journal.PropSource) != nil:
		return err
	case b.progress().IsReset(protocol.HalfTopic, transactionGroup, 0):
		// The progress is from publishTransactions. A fail-over or power cut may have lost the commits that it counts.
	default:
		// The progress saves reading old marks. It can be ahead of the log, so it does not count for later half messages.
		progress, _ := b.progress().Offset(protocol.HalfTopic, transactionGroup, 0)
		limit, _ := b.queueOffset(protocol.HalfTopic, 0, last.PhysicalOffset())
		below = min(progress, limit)
	}
	g := b.transactions.group
	if err := g.Skip(ctx, protocol.HalfTopic, 0, below); err != nil {
		return err
	}
	_, oldest, err := g.Backlog(ctx, protocol.HalfTopic, 0)
	if err != nil {
		return err
	}
	var ended []int64
	for mark, err := range b.store.Messages(ctx, protocol.MarkTopic, 0, b.firstMark(ctx, oldest)) {
		if errors.Is(err, warmlog.ErrCorrupt) {
			b.o.Logger.Error("a mark is corrupt: its transactions may be checked again", "error", err)
			continue
		} else if err != nil {
			return err
		}
		for text := range bytes.SplitSeq(mark.Body(), []byte{','}) {
			if offset, err := strconv.ParseInt(string(text), 10, 64); err == nil {
				ended = append(ended, offset)
			}
		}
		if len(ended) >= importBatch {
			if err := g.Skip(ctx, protocol.HalfTopic, 0, 0, ended...); err != nil {
				return err
			}
			ended = ended[:0]
		}
	}
	return g.Skip(ctx, protocol.HalfTopic, 0, 0, ended...)
}

// importBatch is the number of imported transactions that share a sync.
const importBatch = 4096

// firstMark returns the offset of the first mark that can name the half message at an offset, or a later one. It returns 0
// if that is unknown.
func (b *Broker) firstMark(ctx context.Context, half int64) int64 {
	_, end := b.store.Bounds()
	physical, _, err := b.store.Locate(ctx, protocol.HalfTopic, 0, half)
	if offset, ok := b.queueOffset(protocol.MarkTopic, 0, min(physical, end)); ok && err == nil {
		return offset
	}
	return 0
}

// publishTransactions sets the progress of transactionGroup to the oldest open transaction. A RocketMQ broker continues
// there, and retention treats the half messages from there on as unread.
func (b *Broker) publishTransactions(ctx context.Context, oldest int64) {
	_, high, _ := b.bounds(protocol.HalfTopic, 0)
	if known, ok := b.progress().Offset(protocol.HalfTopic, transactionGroup, 0); high == 0 || ok && known == oldest {
		return
	}
	// Commit would ignore some offsets after a fail-over.
	b.progress().Reset(protocol.HalfTopic, transactionGroup, 0, oldest)
	b.progress().Reset(protocol.MarkTopic, transactionGroup, 0, b.firstMark(ctx, oldest))
}

// copiedByRocketMQ reports whether a RocketMQ broker has committed a half message, abandoned it, or appended it again for
// a check. It writes the mark of a commit seconds later, and none in the other cases.
func (b *Broker) copiedByRocketMQ(ctx context.Context, half *message.View) (bool, error) {
	key := string(half.Property(message.PropUniqueKey))
	if half.PhysicalOffset() >= b.transactions.inherited.Load() || key == "" {
		return false, nil
	}
	for _, topic := range []string{string(half.Property(journal.PropTopic)), protocol.HalfTopic, protocol.AbandonedTopic} {
		found, err := b.store.FindByKey(ctx, warmlog.KeyQuery{Topic: topic, Key: key, Max: maxSameKey})
		if err != nil {
			return false, err
		}
		for _, offset := range found.Offsets {
			v, _, err := b.store.Record(offset, nil)
			if err != nil || v.Property(journal.PropSource) != nil || v.BornTimestamp() != half.BornTimestamp() || !bytes.Equal(v.Body(), half.Body()) {
				continue
			}
			again := v.Property(propChecks) != nil || v.Property(propFirstHalf) != nil
			if v.Transaction() == message.SysFlagCommit || again && offset > half.PhysicalOffset() {
				return true, nil
			}
		}
	}
	return false, nil
}
