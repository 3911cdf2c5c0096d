package archiver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/backoff"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/archived"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/age"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/keyvalue"
	"github.com/warmlog/warmlog/internal/store/repair"
	"github.com/warmlog/warmlog/internal/store/retention"
	"github.com/warmlog/warmlog/internal/store/work"
)

// Parts are those of a writable store.
type Parts struct {
	Retention *retention.Manager
	Timeline  *age.Timeline
	Repairer  *repair.Repairer
	Tables    *keyvalue.Tables
}

// Removals and ages are applied after tidyChecks intervals of retention. Each change costs a root.
const tidyChecks = 6

// writer changes the archive during one term of a master. It builds on its own last record without waiting for slaves,
// because a log that gets one of its records gets the earlier ones, too.
type writer struct {
	*Archiver
	Parts
	term    int64
	id      archived.ID
	objects *archived.Sweeper

	base *archived.Root // of the last record in the log; nil: not loaded yet
	head archived.Head  // in that record; base may only stand in for its root
	// unrecorded is a root whose record was refused, or nil. Its objects are not uploaded again.
	unrecorded *archived.Root
	recordEnd  int64         // physical offset after the record of base, if that is not published yet, or else 0
	withdrawn  archived.Head // is withdrawn when base is published

	onRecord func(context.Context) // completes an expiry once it has its record; may be nil

	published atomic.Pointer[archived.Root]
	outdated  atomic.Int64 // see archived.Swept
	rivalRank atomic.Int64 // likewise
	began     atomic.Pointer[beginning]
	swept     atomic.Pointer[archived.Swept] // the result of the last sweep, until its lacks are mended

	flush      struct{ count, end int64 } // the calls of Flush in work, and the log that they wait for
	tidyAt     time.Time                  // zero: at once
	tidyPause  backoff.Backoff
	configured time.Time // when the archive last had the present files
	hasExpired bool      // the ages were applied in this term
	collector
	shortage
}

// WriteLoop keeps the archive up to date whenever the store leads, until ctx ends.
func (a *Archiver) WriteLoop(ctx context.Context, p Parts) {
	o := &a.options
	for ok := a.client != nil || o.Abandon; ok; ok = pause(ctx, pollInterval, a.toWrite) {
		if term := o.Host.Term(); o.Host.Leads() {
			(&writer{Archiver: a, Parts: p, term: term, id: archived.NewID()}).run(ctx)
		}
	}
}

// run works until the term ends.
func (w *writer) run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w.objects = w.client.NewSweeper(w.age())
	var loops sync.WaitGroup
	loops.Go(func() { w.sweepLoop(ctx) })
	loops.Go(func() { w.stepLoop(ctx) })
	for w.options.Host.Term() == w.term && wake.Pause(ctx, pollInterval) {
	}
	cancel()
	loops.Wait()
	for _, act := range [...]activity{writing, tidying, sweeping} {
		w.note(act, nil)
	}
	for _, name := range [...]health.Name{
		health.ArchiveForked, health.ArchiveAhead, health.ArchiveUnswept, health.ArchiveExpired,
	} {
		w.options.Health.Update(name, "", nil)
	}
	w.written.Store(nil)
	w.setFreeing(nil)
}

func (w *writer) leads() bool { return w.options.Host.Leads() && w.options.Host.Term() == w.term }

// noteOwn is note, except for an error that is due to the end of the term or of the store.
func (w *writer) noteOwn(ctx context.Context, act activity, err error) {
	if ctx.Err() == nil && w.leads() && !errors.Is(err, health.ErrClosed) {
		w.note(act, err)
	}
}

func (w *writer) stepLoop(ctx context.Context) {
	var pauses backoff.Backoff
	for wait := time.Duration(0); pause(ctx, wait, w.toWrite); {
		hasMore, err := w.step(ctx)
		if errors.Is(err, archived.ErrFull) || errors.Is(w.failureOf(tidying).Err, archived.ErrFull) {
			err = errors.Join(err, w.makeRoom(ctx))
		}
		if errors.Is(err, archived.ErrNoRoot) && w.recordEnd == 0 { // a descendant may stand in
			w.base, w.id = nil, archived.NewID()
		}
		switch w.noteOwn(ctx, writing, err); {
		case err != nil:
			wait = archived.NextPause(&pauses)
		case hasMore:
			wait, pauses = 0, backoff.Backoff{}
		default:
			wait, pauses = pollInterval, backoff.Backoff{}
		}
	}
}

// step makes the changes that are due, and reports whether more are.
func (w *writer) step(ctx context.Context) (hasMore bool, err error) {
	o := &w.options
	if !w.leads() {
		return false, nil
	}
	if err := w.begin(ctx); err != nil || o.Abandon {
		return false, err
	}
	if err := w.finish(ctx); err != nil {
		return false, err
	}
	if count := w.flushes.Load(); w.flush.count == 0 && count > w.flushed.Load() {
		w.flush.count, w.flush.end, w.tidyAt, w.configured = count, o.Log.Max(), time.Time{}, time.Time{}
		o.Dispatcher.CatchUp()
	}
	if w.base.End > max(o.Dispatcher.Offset(), o.Log.Min()) { // the last master had confirmed more than this one
		return false, nil
	}
	isNew, isDue := w.base.Writer != w.id, w.isDue(w.base.End)
	if isNew && !isDue && w.flush.count == 0 && w.doubtsClock(ctx) { // a record would make its time look plausible
		return false, nil
	}
	if isNew || isDue || w.outdated.Load() >= w.base.Root.Commit {
		if err := w.uploadNext(ctx); err != nil {
			return false, err
		}
	}
	w.releaseIdle()
	w.tidyIfDue(ctx)
	isTidy := !w.tidyAt.IsZero() && w.failureOf(tidying).Err == nil && w.leads()
	if w.flush.count > 0 && w.base.End >= w.flush.end && w.recordEnd == 0 && isTidy {
		w.flushed.Store(w.flush.count)
		w.changed.Changed()
		w.flush.count, hasMore = 0, true
	}
	return hasMore || w.isDue(w.base.End) || w.tidyAt.IsZero(), ctx.Err()
}

// uploadNext adds the log that is due to the archive. In a bucket with little room the removals come first, or the
// uploads would take all that a sweep has freed.
func (w *writer) uploadNext(ctx context.Context) error {
	if w.stride > 0 && w.base.Writer == w.id {
		w.tidyAt = time.Time{}
		w.tidyIfDue(ctx)
		if err := w.finish(ctx); err != nil {
			return err
		}
	}
	return w.change(ctx, w.upload)
}

// tidyIfDue mends the archive and applies the removals. A failure of that must not hold up the uploads.
func (w *writer) tidyIfDue(ctx context.Context) {
	swept := w.swept.Load()
	isUrgent := swept != nil && w.failureOf(tidying).Err == nil
	if !isUrgent && time.Now().Before(w.tidyAt) {
		return
	}
	w.tidyAt = time.Now().Add(tidyChecks * w.Retention.Limits().Interval)
	err := w.change(ctx, w.tidy)
	if err == nil && swept != nil {
		err = w.mend(ctx, swept)
	}
	if w.noteOwn(ctx, tidying, err); err != nil {
		w.tidyAt = time.Now().Add(archived.NextPause(&w.tidyPause))
		return
	}
	w.tidyPause.Reset()
	w.warnOfExpiry(w.base)
}

func (w *writer) doubtsClock(ctx context.Context) bool {
	isSet := func() bool { return w.options.Health.IsSet(health.ClockDoubtful, w.options.Paths.CommitLog()) }
	if !isSet() {
		w.Retention.ArchiveAges(ctx) // checks the clock, which retention may not have done since Open
	}
	return isSet()
}

// begin loads the root of the last record, unless that is done. With Settings.Abandon it ends the archive instead.
func (w *writer) begin(ctx context.Context) error {
	if w.base != nil {
		return nil
	}
	o := &w.options
	hidden, err := w.lastHidden(ctx)
	if err = cmp.Or(err, w.reader.CatchUp(ctx)); err != nil {
		return err
	}
	logMin := o.Log.Min()
	w.mu.Lock()
	head := w.heads.choose(cmp.Or(hidden, w.heads.recorded), logMin)
	w.mu.Unlock()
	switch {
	case o.Abandon && head.Exists():
		if _, err = o.Host.Append(ctx, w.term, work.Releasing, recordOf(archived.Head{})); err == nil {
			o.Logger.Warn("the archive is abandoned; readers skip its messages, and its objects stay", "log", head.Log)
		}
		return err
	case o.Abandon:
		if !w.Head().Exists() {
			w.base = &archived.Root{}
		}
		return nil
	case head.Exists():
		w.setOffered(head, w.term)
	default:
		head = archived.Head{Log: archived.NewLogID(), Start: logMin, End: logMin}
		w.setOrigin(archived.Origin{}) // a copy has no original in a new archive
	}
	base, err := w.loadRoot(ctx, head)
	if err == nil && w.pendingOrigin().Branch != 0 && w.lacksLocalMessages(ctx, base) {
		shorter := head
		shorter.End = max(logMin, head.Start) // the rest is uploaded again
		base, err = w.loadRoot(ctx, shorter)
	}
	if err != nil {
		return err
	}
	_ = w.savePlace() // WatchLoop tries again
	w.base, w.head, w.withdrawn = base, head, head
	b := beginning{head: head, writer: w.id, end: o.Host.Inherited()}
	if origin, isNew := w.newBranch(); isNew {
		w.withdrawn, b.end = archived.Head{}, origin.End
	}
	w.began.Store(&b)
	return nil
}

// newBranch returns the branch that the next root begins, if the store is a copy that has none yet.
func (w *writer) newBranch() (_ archived.Origin, ok bool) {
	origin := w.Origin()
	return origin, origin.Branch != 0 && origin.Branch != w.base.Origin.Branch
}

// editFunc changes a draft.
type editFunc func(context.Context, *archived.Draft) error

// change edits a draft of the catalogue, and commits it if it has changed.
func (w *writer) change(ctx context.Context, edit editFunc) error {
	o := &w.options
	if err := w.client.Probe(ctx, w.base); err != nil {
		return err
	}
	d := w.client.NewDraft(w.base, o.Clock().UnixMilli(), w.outdated.Load())
	defer d.Close()
	if origin, isNew := w.newBranch(); isNew {
		d.BranchOff(origin)
	}
	d.SegmentSize, d.MaxRewrites, w.onRecord = o.Log.SegmentSize(), w.stride, nil
	err := w.writeRoot(ctx, d, edit)
	if errors.Is(err, archived.ErrFull) {
		w.stride = 1
		d.Discard(ctx)
	}
	if err != nil {
		return err
	}
	return w.finish(ctx)
}

// writeRoot edits a draft, and writes its root if it has changed.
func (w *writer) writeRoot(ctx context.Context, d *archived.Draft, edit editFunc) error {
	o := &w.options
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // so that the uploads of a failed draft end
	began := time.Now()
	if err := edit(ctx, d); err != nil {
		return err
	}
	if d.IsChanged || time.Since(w.configured) >= o.MaxDelay {
		if err := w.addConfig(ctx, d); err != nil {
			return err
		}
	}
	if d.IsChanged {
		d.Written = w.objects.Date(w.base, o.Clock()) // the draft can have removals from after its beginning
		d.Rank = max(d.Written, w.rivalRank.Load()+1)
		d.Start = max(d.Start, w.freedBelow(wholeArchive))
		r, err := d.Write(ctx, w.id)
		if err == nil && w.base.Root != (archived.Ref{}) { // the volume may have been unmounted during the upload
			err = w.client.Probe(ctx, w.base)
		}
		if err == nil && time.Since(began) > o.Grace/2 {
			err = w.checkUploads(ctx, r)
		}
		if err != nil {
			return err
		}
		w.unrecorded = r
		w.lengthenStride()
	}
	return nil
}

// checkUploads returns an error if a root lacks one of its new objects. An outage can hold a draft up for so long that
// another master takes them for unused.
func (w *writer) checkUploads(ctx context.Context, r *archived.Root) error {
	lacks, err := w.client.Lacks(ctx, r)
	if i := slices.IndexFunc(lacks, func(l archived.Lack) bool { return l.Commit == r.Root.Commit }); i >= 0 {
		return fmt.Errorf("%s was deleted during its upload, which is repeated", lacks[i].Key)
	}
	return err
}

// addConfig adds the topics, groups and offsets to a draft.
func (w *writer) addConfig(ctx context.Context, d *archived.Draft) error {
	_ = w.options.States.Save(ctx) // on a full disk, older files must do
	var files archived.Config
	for i, name := range archived.ConfigFiles {
		path := filepath.Join(w.options.Paths.Config(), name)
		text, err := os.ReadFile(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := layout.VerifyChecksum(path, text); err != nil { // the messages must go on, or the disk would fill
			w.options.Logger.Error("the archive keeps its earlier topics, groups and offsets", "error", err)
			w.configured = time.Now()
			return nil
		}
		files[i] = string(text)
	}
	if err := d.SetConfig(ctx, &files); err != nil || d.IsChanged { // it is done once a draft finds them unchanged
		return err
	}
	w.configured = time.Now()
	return nil
}

// finish appends the record of the last root, and publishes that once the record is confirmed.
func (w *writer) finish(ctx context.Context) error {
	o := &w.options
	if r := w.unrecorded; r != nil {
		origin := work.Urgent
		if frees := r.End/r.SegmentSize > w.base.End/r.SegmentSize; frees || w.base.Writer != w.id {
			origin = work.Releasing
		}
		w.written.Store(r)
		end, err := o.Host.Append(ctx, w.term, origin, recordOf(r.Head))
		if err != nil {
			if origin == work.Urgent && w.isDue(r.End) { // the next draft may free the disk
				w.unrecorded = nil
			}
			return fmt.Errorf("append the record of the archive: %w", err)
		}
		w.base, w.head, w.recordEnd, w.unrecorded = r, r.Head, end, nil
		if w.setOffered(r.Head, w.term); w.onRecord != nil {
			w.onRecord(ctx)
		}
	}
	if w.recordEnd == 0 || o.Log.Max() < w.recordEnd || !w.leads() {
		return nil
	}
	o.Dispatcher.CatchUp()
	if err := w.reader.CatchUp(ctx); err != nil {
		return err
	}
	w.loaded.Store(w.base)
	w.changed.Changed()
	if err := w.client.Publish(ctx, w.base); err != nil {
		return err
	}
	_ = w.client.Withdraw(ctx, w.withdrawn) // the next sweep tries again
	w.recordEnd, w.withdrawn = 0, w.base.Head
	w.published.Store(w.base)
	w.full.Store(nil)
	return nil
}

// Flush waits until the published catalogue has the visible log with its removals. It returns early if check fails.
func (a *Archiver) Flush(ctx context.Context, check func() error) error {
	count := a.flushes.Add(1)
	signal(a.toWrite)
	isDone := func() bool { return a.flushed.Load() >= count }
	for !isDone() {
		if err := cmp.Or(check(), ctx.Err()); err != nil {
			return errors.Join(err, a.firstFailure(0))
		}
		briefly, cancel := context.WithTimeout(ctx, pollInterval)
		_ = a.changed.Wait(briefly, isDone)
		cancel()
	}
	return nil
}
