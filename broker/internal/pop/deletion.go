package pop

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/node/workgroups"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// leaseDeletion returns the changes that delete the positions and leases of a group, except in the broker's own topics.
func leaseDeletion(st *journal.State, name string) []journal.Change {
	if name == "" { // timers and delay levels
		return nil
	}
	isOwn := func(c journal.Change) bool { return protocol.IsInternalTopic(c.Key.Topic) }
	return slices.DeleteFunc(workgroups.Deletion(st, name, nil), isOwn)
}

// DeleteLeases deletes the positions and leases of a group, except those in the broker's own topics.
func (s *Service) DeleteLeases(ctx context.Context, name string) error {
	return s.o.Journal.Commit(ctx, work.Class{}, func(st *journal.State) error {
		return st.Write(ctx, work.Class{}, nil, leaseDeletion(st, name)...)
	})
}

// SubmitDeletion is DeleteLeases in one batch with some records, which it appends in a term. It returns the physical
// offset after the first of them, and a function that waits for their confirmation. That function is nil if the group
// has no leases any more, and the caller has to append the records.
func (s *Service) SubmitDeletion(
	ctx context.Context, name string, class work.Class, term int64, records []*message.Message,
) (end int64, wait func(context.Context) error, err error) {
	j := s.o.Journal
	checkTerm := func(st *journal.State) error {
		if st.Term() != term {
			return fmt.Errorf("%w: the role has changed", warmlog.ErrRole)
		}
		return nil
	}
	err = j.Do(ctx, work.Class{}, func(st *journal.State) error {
		changes := leaseDeletion(st, name)
		if err := checkTerm(st); err != nil || len(changes) == 0 {
			return err
		}
		err := st.WriteAll(ctx, class, records[0], records[1:], changes...)
		if errors.Is(err, warmlog.ErrInvalid) {
			// No segment holds the batch. If only the leases go, the group just gets messages again.
			return st.Write(ctx, work.Class{}, nil, changes...)
		}
		if err == nil {
			end = st.Last().PhysicalOffset + int64(st.Last().Size)
			wait = func(ctx context.Context) error { return j.Commit(ctx, work.Class{}, checkTerm) }
		}
		return err
	})
	return end, wait, err
}

// RetireDeletedGroups deletes the leases of deleted groups, which a power cut can have restored. A group whose progress
// was kept also keeps its leases, for the case that it is created again. A master calls it after a deletion, and at the
// beginning of its term.
func (s *Service) RetireDeletedGroups(ctx context.Context) error {
	deleted := map[string]bool{}
	err := s.o.Journal.Do(ctx, work.Class{}, func(st *journal.State) error {
		groups := s.o.Tables.Snapshot().Groups
		for k := range st.Keys() {
			if k.Kind != journal.Cursors || !groups.Deleted(k.Group) || protocol.IsInternalTopic(k.Topic) {
				continue
			}
			deleted[k.Group] = true
		}
		return nil
	})
	for name := range deleted {
		if err == nil && len(s.o.Progress().Topics(name)) == 0 {
			err = s.DeleteLeases(ctx, name)
		}
	}
	return err
}
