package takeover

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/backoff"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/schedule"
)

const (
	// The pause after a failed import doubles from minPause to maxPause.
	minPause, maxPause = 100 * time.Millisecond, 30 * time.Second
	// pollInterval is the pause between two looks at an import that a request or a slave waits for.
	pollInterval = 50 * time.Millisecond
)

// ErrImporting is the reason why requests and retention wait.
var ErrImporting = errors.New("the import of RocketMQ's timers and pops is not complete")

// Options configure an Importer.
type Options struct {
	Scheduler *schedule.Scheduler
	MaxTimers int // schedule.Options.MaxWaiting
	// Tables returns the current tables of the broker.
	Tables func() Tables
	Logger *slog.Logger
}

// Importer imports RocketMQ's work whenever its store is a master whose log has some that was not imported. Its methods
// may be called concurrently.
type Importer struct {
	o       Options
	store   *warmlog.Store
	journal *journal.Journal
	mark    atomic.Pointer[layout.Takeover] // immutable
	// settled is the last term in which nothing was left to import, or -1.
	settled atomic.Int64
}

// NewImporter returns the importer of a store whose takeover is not in the stage [layout.Found]. It holds the segments
// of a master until the import is complete, and needs no Close.
func NewImporter(o Options) *Importer {
	o.MaxTimers = cmp.Or(o.MaxTimers, defaultMaxTimers)
	im := &Importer{o: o, store: o.Scheduler.Store(), journal: journal.Find(o.Scheduler.Store())}
	mark := layout.ReadTakeover(im.paths())
	im.mark.Store(&mark)
	im.settled.Store(-1)
	parts.Of(im.store).Work.AddHolder(holder{im})
	return im
}

func (im *Importer) paths() layout.Store { return layout.Store(im.store.Dir()) }

// pending returns the import that the master has to run, without its scan, or nil.
func (im *Importer) pending(ctx context.Context, class work.Class) (*importRun, error) {
	r := &importRun{store: im.store, journal: im.journal, class: class, term: im.store.Replica().Term()}
	mark := im.mark.Load()
	isNeeded := mark.Stage == layout.Accepted
	var err error
	if r.sourceEnd, err = sourceEnd(ctx, im.store); err == nil && r.sourceEnd > 0 {
		err = r.do(ctx, func(st *journal.State) error {
			table := st.Table(progressKey)
			r.progress = progressIn(table)
			isNeeded = isUnfinished(*mark, table, r.sourceEnd)
			return nil
		})
	}
	if err != nil || !isNeeded {
		return nil, err
	}
	return r, nil
}

// Await waits until the master has nothing to import. After maxWait it returns [ErrImporting].
func (im *Importer) Await(ctx context.Context, maxWait time.Duration) error {
	term := im.store.Replica().Term()
	if im.settled.Load() == term {
		return nil
	}
	switch r, err := im.pending(ctx, work.Class{}); {
	case err != nil:
		return err
	case r == nil:
		im.settled.Store(term)
	}
	for deadline := time.Now().Add(maxWait); im.settled.Load() != term; {
		if time.Now().After(deadline) || !wake.Pause(ctx, pollInterval) {
			return ErrImporting
		}
	}
	return nil
}

// Lead imports the pending work. It repeats failed attempts until ctx ends, which it must with the master's term.
func (im *Importer) Lead(ctx context.Context) {
	var pauses backoff.Backoff
	for {
		err := im.run(ctx)
		if err == nil || ctx.Err() != nil {
			return
		}
		im.o.Logger.Warn("importing RocketMQ's timers and pops fails; retrying", "error", err)
		if !wake.Pause(ctx, pauses.Next(minPause, maxPause)) {
			return
		}
	}
}

func (im *Importer) run(ctx context.Context) error {
	replica := parts.Of(im.store)
	term, end := replica.Term(), replica.Ends().Written
	if err := replica.Await(ctx, func() bool { return replica.Ends().Visible >= end }); err != nil {
		return err
	}
	if err := im.store.Dispatch(ctx); err != nil {
		return err
	}
	r, err := im.pending(ctx, work.Class{Origin: work.Accepted})
	if err != nil {
		return err
	}
	mark := *im.mark.Load()
	if r != nil {
		r.end = max(end, r.sourceEnd)
		if err := im.importAll(ctx, r, mark); err != nil {
			return err
		}
	}
	if mark.Stage == layout.Accepted {
		mark.Stage, mark.End, mark.ProgressSaved = layout.Imported, 0, 0
		if err := layout.WriteTakeover(im.paths(), mark); err != nil {
			return err
		}
		im.mark.Store(&mark)
	}
	im.settled.Store(term)
	if r != nil {
		im.o.Scheduler.Wake()
	}
	return nil
}

func (im *Importer) importAll(ctx context.Context, r *importRun, mark layout.Takeover) (err error) {
	im.settled.Store(-1)
	if err := r.begin(ctx); err != nil {
		return err
	}
	if r.scan, err = runScan(ctx, im.store, im.o.Tables(), mark, im.o.MaxTimers); err != nil {
		return err
	}
	for _, step := range []func(context.Context) error{r.importPops, r.reviewTimers, r.importTimers, r.finish} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	im.o.Logger.Info("imported RocketMQ's waiting work",
		"timers", r.imported.Timers, "pops", r.imported.Pops, "retries", r.imported.Retries)
	return nil
}

// IsExposed reports whether the retention of a slave could delete work that was not imported. That ends with the
// first record of a master's journal after the work, whose keep point covers it.
func (im *Importer) IsExposed(ctx context.Context) bool {
	if im.mark.Load().Stage != layout.Accepted || im.store.Role() == getmessage.Master {
		return false
	}
	end, err := sourceEnd(ctx, im.store)
	if err != nil || end == 0 {
		return err != nil
	}
	last, err := lastRecord(ctx, im.store, consumequeue.Named{Topic: warmlog.JournalTopic})
	return err != nil || last < end
}

// holder keeps all segments of a master until the import is complete: a pop needs its message, too.
type holder struct{ im *Importer }

func (holder) Topic() string        { return WheelTopic }
func (holder) Claims() []work.Claim { return nil }

func (h holder) Oldest(ctx context.Context, class work.Class) (int64, error) {
	r, err := h.im.pending(ctx, class)
	if r == nil || err != nil {
		return work.Nothing, err
	}
	oldest, _ := h.im.store.Bounds()
	return oldest, nil
}

func (h holder) Release(ctx context.Context, class work.Class, _ int64) error {
	r, err := h.im.pending(ctx, class)
	if r != nil && err == nil {
		return ErrImporting
	}
	return err
}
