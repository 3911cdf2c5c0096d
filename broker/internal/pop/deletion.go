package pop

import (
	"context"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/schedule/journal"
)

// RetireDeletedGroups deletes the leases of deleted groups, which a power cut can have restored. A group whose progress
// was kept also keeps its leases, for the case that it is created again. A master calls it after a deletion, and at the
// beginning of its term.
func (s *Service) RetireDeletedGroups(ctx context.Context) error {
	deleted := map[string]bool{}
	err := s.o.Scheduler.Journal().Do(ctx, func(st *journal.State) error {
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
