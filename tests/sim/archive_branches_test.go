//go:build linux

package sim_test

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/archived"
	"github.com/warmlog/warmlog/offline"
)

// endForks does what the condition archive-forked tells an operator. Only a weakened group may have a second head, and
// only one with copied files may be in a branch that does not own the archive.
func (a *archiving) endForks(p *process) {
	cause := conditionOf(p.Store(), warmlog.ArchiveForked)
	if cause == nil {
		return
	}
	s := a.snapshot()
	defer s.Close()
	if strings.Contains(cause.Error(), "TakeOverArchive") {
		if len(a.r.weak) == 0 || !slices.ContainsFunc(a.r.machines, func(m *machine) bool { return m.wasCopied }) {
			a.r.abort("keeps-branch", "%s: %v", p.name, cause)
		}
		// After a failure the condition stays, and the next check of the goal tries again.
		_ = p.command("take-over", func(ctx context.Context, p *process) error {
			return p.Store().TakeOverArchive(ctx)
		})
		return
	}
	if len(a.r.weak) == 0 {
		a.r.abort("no-fork", "%s: %v", p.name, cause)
	}
	isNamed := func(head archived.Published) bool { return strings.Contains(cause.Error(), head.Key) }
	if i := slices.IndexFunc(s.heads, isNamed); i >= 0 {
		a.checkHeads()
		a.drop(s.heads[i].Key)
	}
}

// conditionOf returns the cause of a condition of a store, or nil.
func conditionOf(s *warmlog.Store, name string) error {
	for _, c := range s.Stats().Conditions {
		if c.Name == name {
			return c.Err
		}
	}
	return nil
}

// drop drops a branch or a head by force. That must delete nothing but heads.
func (a *archiving) drop(name string) {
	a.r.note("the operator drops %s", name)
	before := maps.Clone(a.objects)
	left := maps.Clone(before)
	if err := offline.DropBranch(a.r.ctx, left, name, true); err != nil {
		a.r.abort("drops", "%v", err)
	}
	for _, key := range sortedKeys(before) {
		if _, stays := left[key]; stays {
			continue
		}
		if _, isForeign := a.foreign[key]; isForeign || !isHead(key) {
			a.r.abort("drops", "the drop of %s deletes %s", name, key)
		}
		delete(a.objects, key)
		a.noteWithdrawal(key)
	}
}
