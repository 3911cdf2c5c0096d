package offsets

import (
	"context"
	"crypto/rand"
	"reflect"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/node/configfile"
	"github.com/warmlog/warmlog/internal/store/work"
)

func filePath(dir string) string { return layout.Store(dir).Offsets() }

// Load reads config/consumerOffset.json. It also returns the content of the file, or nil if there is none. The caller
// holds the store's lock from now until [Table.Close] has returned.
func Load(o Options) (*Table, *tables.Offsets, error) {
	stored, file, err := configfile.Open(filePath(o.Dir), tables.LoadOffsets, o.Logger)
	if err != nil {
		return nil, nil, err
	}
	t := newTable(o, stored)
	t.file, t.backedUp = file, t.consumers.Removals()
	t.lacksGroups = (stored == nil || t.source.LacksGroups) && t.isFileAside()
	t.source.LacksGroups = t.lacksGroups
	_, t.size = t.encode(positions.Source{})
	return t, stored, nil
}

func (t *Table) isFileAside() bool {
	return layout.Store(t.options.Dir).IsAside(filePath(t.options.Dir))
}

// MayLackGroups reports whether a group without offsets may have lost them with a corrupt file. It must then begin at
// the first message, because a start at the end would skip its backlog. That holds until another node has sent its
// table, or an operator has removed the corrupt file.
func (t *Table) MayLackGroups() bool {
	if !t.lacksGroups || !t.isFileAside() {
		return false
	}
	t.peersMu.Lock()
	defer t.peersMu.Unlock()
	return len(t.peers) == 0
}

// newTable returns a table with the content of a file, which is nil if there is none.
func newTable(o Options, stored *tables.Offsets) *Table {
	t := &Table{
		options:   o,
		consumers: tables.NewConsumers(stored),
		prepared:  make(chan struct{}),
		attached:  make(chan struct{}),
		peers:     map[string]*peer{},
		fork:      positions.NoFork,
		turns:     newTurns(),
		confirmations: confirmations{
			own: request{Run: rand.Text()}, confirmed: map[string]int64{}, theirs: map[string]request{},
		},
	}
	t.consumers.SetWake(t.claims.mark)
	t.consumers.SetSetback(func(topic string) {
		t.fence.Note(topic)
		t.setbacks.Add(1)
	})
	if stored != nil {
		source, isOwn := stored.Source()
		if t.isFromRocketMQ, t.hasGenerations = !isOwn, source != nil; source != nil {
			t.source = *source
			t.saved.applied = source.Applied
		}
	}
	return t
}

// LostCommits returns positions.Source.LostCommits of the file that was loaded. Call it before [Table.Attach].
func (t *Table) LostCommits() int64 { return t.source.LostCommits }

// Save writes the table to its file. It logs the first of a series of failures, and their end.
func (t *Table) Save() error {
	t.saving.Lock()
	defer t.saving.Unlock()
	return t.saveLocked(context.WithoutCancel(t.ctx))
}

// written describes the last save besides its savedState.
type written struct {
	source positions.Source
	size   size
}

// SaveIfChanged is [Table.Save], but does not encode a table whose file is current.
func (t *Table) SaveIfChanged() error {
	t.saving.Lock()
	defer t.saving.Unlock()
	ctx := context.WithoutCancel(t.ctx)
	source, _ := t.catchUp(ctx)
	source.LostCommits = t.log.LostCommits(false)
	t.sizeMu.Lock()
	now := &written{source, t.size}
	t.sizeMu.Unlock()
	if t.saved.changes == t.consumers.Changes() && reflect.DeepEqual(now, t.written) && !t.unsaved.Load() {
		return nil
	}
	return t.saveLocked(ctx)
}

// Persist makes the earlier commits outlast a crash of this node, and waits for no other one. For a large table it
// syncs a record with the changes, if it can, so that its cost does not grow with the table.
func (t *Table) Persist() error {
	if t.Size() < minLargeBytes || !t.log.MayWrite() {
		return t.Save()
	}
	class := work.Class{Origin: work.Repeatable, ReplicasOptional: true}
	end, err := t.record(t.ctx, class, t.log.Term(), t.consumers.TakeAll)
	if err == nil && t.log.Flush(t.ctx, end) == nil {
		return nil
	}
	return t.Save()
}

// savedState is what the file has: the changes of the table since it was loaded, and the records below a physical
// offset.
type savedState struct{ changes, applied int64 }

func (t *Table) saveLocked(ctx context.Context) error {
	if t.file == nil {
		return warmlog.ErrClosed
	}
	source, _ := t.catchUp(ctx) // after an error the file claims fewer records
	state := savedState{t.consumers.Changes(), source.Applied}
	source.LostCommits = t.log.LostCommits(t.closing.Load())
	setbacks := t.setbacks.Load() + t.consumers.Removals()
	text, measured := t.encode(source)
	t.sizeMu.Lock()
	t.size = measured
	t.sizeMu.Unlock()

	hasChanged := t.saved != savedState{t.consumers.Changes(), source.Applied} // also during the encoding
	if hasChanged && t.log.HasRecords() {
		// If the sync fails and results are lost, the next Open takes their offsets back.
		_ = t.log.Flush(ctx, t.log.End())
	}
	err := t.log.Spend(func() error { return t.file.Save(text) })
	if err == nil {
		t.saved, t.written = state, &written{source, measured}
		// The backup takes the place of a corrupt file, so it must not be ahead of that. The next save tries again.
		if setbacks != t.backedUp && t.log.Spend(t.file.RenewBackup) == nil {
			t.backedUp = setbacks
		}
	}
	failedBefore := t.unsaved.Swap(err != nil)
	if err != nil && !failedBefore {
		t.options.Logger.Error("saving the offsets of consumer groups fails; retrying", "error", err)
	} else if err == nil && failedBefore {
		t.options.Logger.Info("the offsets of consumer groups are saved again")
	}
	return err
}

// Unsaved reports whether the last save has failed.
func (t *Table) Unsaved() bool { return t.unsaved.Load() }

// Close saves the table for the last time. Later commits, resets and saves fail with warmlog.ErrClosed.
func (t *Table) Close() error {
	t.closing.Store(true)
	t.flusher.close()
	t.saving.Lock()
	defer t.saving.Unlock()
	err := t.saveLocked(context.WithoutCancel(t.ctx))
	t.file = nil
	return err
}
