package transaction

import (
	"context"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// CheckRetry returns an error unless the transaction that has taken a unique key in a topic is open or committed. first
// is the place of its half message.
//
// A producer runs its local transaction when the half message is confirmed. A check may have rolled the transaction
// back while the producer was still retrying. Its commit would then have no effect, so the retry must fail.
func (c *Coordinator) CheckRetry(ctx context.Context, first warmlog.Appended, topic, key string) error {
	open := false
	j := c.o.Journal
	err := j.Do(ctx, work.Class{}, func(st *journal.State) error {
		open = isOpen(st, place{first.QueueOffset, first.PhysicalOffset})
		return nil
	})
	if open || err != nil {
		return err
	}
	// Only a message below the high watermark is found.
	if err := j.Commit(ctx, work.Class{}, func(*journal.State) error { return nil }); err != nil {
		return err
	}
	commit, err := c.findNewest(ctx, topic, key, func(v *message.View) bool {
		return v.Transaction() == message.SysFlagCommit && v.PreparedTransactionOffset() == first.PhysicalOffset
	})
	if commit != nil || err != nil {
		return err
	}
	return protocol.Refuse(remoting.MessageIllegal,
		"the unique key %.50q belongs to a transaction that has ended without a commit: send a new message", key)
}
