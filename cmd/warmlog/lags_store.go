package main

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/node/offsets"
	"github.com/warmlog/warmlog/internal/node/workgroups"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/progress"
)

// lagsOfStore prints the lags in a read-only store.
func (a *app) lagsOfStore(ctx context.Context, store *warmlog.Store, f *lagsFlags) error {
	if err := parts.Of(store).IgnoreWatermark(ctx); err != nil {
		return err
	}
	lags, workers, err := a.readProgress(ctx, store)
	for _, p := range workers {
		p.Lag.WorkQueue = true
		lags = append(lags, p.Lag)
	}
	return a.printLags(f, lags, err)
}

// readProgress returns the lags of the groups with offsets in a read-only store, and the progress of its work queues,
// as node.Node.Lags finds them. After an error the results lack some.
func (a *app) readProgress(
	ctx context.Context, store *warmlog.Store,
) (committed []progress.Lag, workers []workgroups.Progress, err error) {
	workers, journalErr := workgroups.List(ctx, store)
	state, err := readReplication(store.Dir())
	if err != nil {
		return nil, workers, err
	}
	table, err := offsets.Read(ctx, store, state.Epochs, slog.New(noteHandler{a}))
	if err != nil {
		return nil, workers, err
	}
	committed, err = table.Lags(ctx, store, table.Reads)
	if _, statErr := os.Stat(layout.Store(store.Dir()).Topics()); statErr == nil {
		workers = mergePops(table.Current(), committed, workers)
	}
	return committed, workers, cmp.Or(err, journalErr)
}

// mergePops treats the work queues in the store of a broker, and returns the others. A group that pops is a work queue
// whose offset follows its oldest unacknowledged message. After a kill, the saved offset is older than the journal.
func mergePops(
	table *tables.Consumers, committed []progress.Lag, workers []workgroups.Progress,
) (others []workgroups.Progress) {
	lags := map[offsets.Position]*progress.Lag{}
	for i, l := range committed {
		lags[offsets.Position{Topic: l.Topic, Group: l.Group, Queue: l.QueueID}] = &committed[i]
	}
	for _, w := range workers {
		p := offsets.Position{Topic: w.Lag.Topic, Group: w.Lag.Group, Queue: w.Lag.QueueID}
		switch lag := lags[p]; {
		case lag != nil && !offsets.IsResetAfter(table, p, w.Version):
			lag.Offset = max(lag.Offset, w.Oldest)
		case lag == nil && !trim.IsSystemTopic(p.Topic): // the broker checks transactions with a work queue
			others = append(others, w)
		}
	}
	return others
}

// noteHandler prints the lines of a log as notes. It ignores the attributes of a logger.
type noteHandler struct{ *app }

func (noteHandler) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelWarn }
func (h noteHandler) WithAttrs([]slog.Attr) slog.Handler             { return h }
func (h noteHandler) WithGroup(string) slog.Handler                  { return h }

func (h noteHandler) Handle(_ context.Context, r slog.Record) error {
	text := r.Message
	for attr := range r.Attrs {
		text += fmt.Sprintf("; %s: %v", attr.Key, attr.Value)
	}
	h.note(text)
	return nil
}
