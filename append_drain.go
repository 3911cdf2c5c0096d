package warmlog

import (
	"context"
	"errors"

	"github.com/warmlog/warmlog/internal/files/reserve"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/message"
)

// retryWithInput repeats a refused write that lets its input go, if a full disk may wait for it. That is the disk of a
// slave, or the store's own if the input keeps its oldest segment.
func (s *Store) retryWithInput(ctx context.Context, b *appendBatch, ms []*message.Message, err error) error {
	again := func() error {
		s.dispatch.ForgetUnused(b.queues...)
		b.dropRecords()
		return s.tryWrite(ctx, b, ms)
	}
	// The slave returns only when it gets such a write, which still waits for it. One is enough. If the slave has no
	// space for it, further ones would only lie before the trim that frees it.
	r := b.replicas
	passesSlave := errors.Is(err, parts.ErrFullSlave) && r.pastFullSlave.Load() <= s.log.Max()
	if passesSlave {
		b.class.ReplicasOptional = true
		err = again()
	}
	if lacksBytes(err) && s.work.Drains(ctx, b.class.Input) {
		b.drains = true
		if err = again(); lacksBytes(err) {
			return s.work.ReportStall(b.class.Input, int64(len(b.buf)), err)
		}
	}
	if passesSlave && err == nil {
		r.pastFullSlave.Store(b.end)
	}
	return err
}

// lacksBytes reports whether an append was refused for disk space other than inodes.
func lacksBytes(err error) bool {
	return errors.Is(err, ErrNoSpace) && !errors.Is(err, reserve.ErrNoInodes)
}
