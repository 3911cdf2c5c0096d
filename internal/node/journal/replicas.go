package journal

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/work"
)

// While too few slaves are in sync, groups go on: see work.Class.ReplicasOptional. Their records stay above the high
// watermark, and slaves copy them when they return. Producers are refused, so first leases and acknowledgements are
// finite. Renewals are not: beyond maxUnconfirmed they stay in memory until the slaves are back: see unsaved.go.

// maxUnconfirmed is the number of bytes above the high watermark up to which renewals are written without slaves.
const maxUnconfirmed = 1 << 20

// unconfirmed has the changes that slaves may lack.
type unconfirmed struct {
	// forwarded has, by group, the physical offset after the last message that has replaced a lease.
	forwarded map[string]int64
}

// areRenewals reports whether changes only extend or repeat leases. A first lease also moves a cursor.
func areRenewals(changes []Change) bool {
	return !slices.ContainsFunc(changes, func(c Change) bool { return c.Op != Put || c.Key.Kind != Leases })
}

// needsReplicas reports whether too few slaves refuse a record even if its caller does not need them. A message must
// not get lost, and snapshots and renewals would fill the log.
func (s *State) needsReplicas(hasMessage bool, changes []Change) bool {
	if hasMessage || s.compacting {
		return true
	}
	_, visible := s.j.store.Bounds()
	return s.end-visible > maxUnconfirmed && areRenewals(changes)
}

// MayBeDeposed reports whether the slaves that the master misses may have elected another one.
func (j *Journal) MayBeDeposed() bool {
	return j.parts.Replication != nil && j.parts.Replication.MayBeDeposed()
}

// sharedWait returns the wait of [Journal.Share], or nil. A caller that needs replicas learns from it that the master
// was not deposed before its changes. The confirmation of their record shows that. Changes that are in memory only have
// none, so the wait asks the slaves with [warmlog.Store.Sync].
func (s *State) sharedWait() waitFunc {
	if len(s.unsaved.tables) == 0 {
		return s.wait
	}
	j, term, wait := s.j, s.term, s.wait
	return func(ctx context.Context, class work.Class) error {
		if !class.ReplicasOptional && j.MayBeDeposed() {
			if err := j.store.Sync(ctx); err != nil && !errors.Is(err, warmlog.ErrNoSpace) {
				return err
			}
		}
		if j.parts.Term() != term {
			return errRoleChanged
		}
		if wait == nil {
			return nil
		}
		return wait(ctx, class)
	}
}

var errRoleChanged = fmt.Errorf("%w: the role has changed", warmlog.ErrRole)

// noteForwarded records the leases that the message of the last write has replaced.
func (s *State) noteForwarded(changes []Change) {
	for _, c := range changes {
		if c.Op != Delete || c.Key.Kind != Leases {
			continue
		}
		if s.forwarded == nil {
			s.forwarded = map[string]int64{}
		}
		s.forwarded[c.Key.Group] = s.end
	}
}

// IsForwarding reports whether a dead letter or forwarded message of a group is above the high watermark. A fail-over
// can still lose it, so the position of the group must not be saved outside the log.
func (s *State) IsForwarding(group string) bool {
	if _, visible := s.j.store.Bounds(); s.forwarded[group] > visible {
		return true
	}
	delete(s.forwarded, group)
	return false
}
