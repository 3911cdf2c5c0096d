package offsets

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/replication"
)

// Read returns the table of a read-only store as its node would have it after a start, before it meets other nodes:
// the file, fitted to the epochs of the log and to deletions, with the later records of commits. The table is only for
// reading. warn gets what a node would log.
func Read(ctx context.Context, store *warmlog.Store, epochs positions.History, warn *slog.Logger) (*Table, error) {
	stored, origin, err := tables.LoadOffsets(filePath(store.Dir()))
	if isAbsent := errors.Is(err, fs.ErrNotExist) && !errors.Is(err, tables.ErrNoGoodCopy); err != nil && !isAbsent {
		return nil, err
	}
	if err == nil && origin.Why != nil {
		warn.Warn("using the backup of the offsets, which can be older", "error", origin.Why, "backup", origin.Path)
	}
	t := newTable(Options{Moved: func(string) {}, Urgent: func() {}, Logger: warn}, stored)
	log := readOnlyLog{&storeLog{stopped(epochs), store, parts.Of(store)}}
	t.Attach(ctx, log, log.End())
	defer t.reader.Close()
	_, err = t.catchUp(ctx)
	return t, err
}

// readOnlyLog is the log of a read-only store. It ends where its readers see it end.
type readOnlyLog struct{ *storeLog }

func (l readOnlyLog) End() int64 {
	_, visible := l.Bounds()
	return visible
}

func (readOnlyLog) MayWrite() bool                              { return false }
func (readOnlyLog) Dispatch(context.Context) error              { return nil } // each read of such a store dispatches
func (readOnlyLog) EndBelow(string, int32, int64) (int64, bool) { return 0, false }

// stopped is the replication of a node that does not run. It has only the saved epochs.
type stopped positions.History

func (stopped) IsMaster() bool                                     { return false }
func (stopped) MayFollowLoss() bool                                { return true }
func (stopped) HasLossyFailOver() bool                             { return false }
func (stopped) LastLoss() int64                                    { return 0 }
func (stopped) AcceptedFrom() int64                                { return 0 }
func (stopped) Others(all []replication.Other) []replication.Other { return all }
func (stopped) Document(string) (replication.Document, bool)       { return replication.Document{}, false }
func (s stopped) History() positions.History                       { return positions.History(s) }

func (s stopped) EpochEnd(number int64) (int64, bool) {
	for _, e := range s {
		if e.Number > number {
			return e.Start, true
		}
	}
	return 0, false
}
