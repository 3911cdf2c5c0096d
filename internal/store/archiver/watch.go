package archiver

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/archived"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/rewinds"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/message"
)

// quietTime is how long no reader must have failed before the bucket counts as readable again.
const quietTime = time.Second

// WatchLoop keeps the root of the present head loaded, until ctx ends. It calls wakeRetention when a segment that was
// kept may go.
func (a *Archiver) WatchLoop(ctx context.Context, wakeRetention func()) {
	if a.client == nil {
		return
	}
	defer a.client.Close()
	var loads sync.WaitGroup // a bucket that hangs must not hold up the rest
	defer loads.Wait()
	loads.Go(func() {
		for ok := true; ok; ok = pause(ctx, pollInterval, a.toWatch) {
			if err := a.load(ctx); err != nil && ctx.Err() == nil {
				a.note(reading, err)
				wake.Pause(ctx, quietTime)
			}
			a.checkPages(ctx)
		}
	})
	o := &a.options
	for woken := int64(0); wake.Pause(ctx, pollInterval); {
		end := a.Coverage(ctx).End
		if end != woken && o.Health.IsSet(health.KeptUnarchived, o.Paths.CommitLog()) {
			woken = end
			wakeRetention()
		}
		a.findOldest(ctx, max(end, o.Log.Min()))
		a.client.ForgetIdle()
		a.alert()
		if a.Head().Exists() {
			_ = a.savePlace() // a full disk has its own condition
		}
	}
}

// load loads the present root if that is necessary, and ends a failure of readers.
func (a *Archiver) load(ctx context.Context) (err error) {
	head, r, failed := a.Head(), a.loaded.Load(), a.failureOf(reading)
	switch written := a.written.Load(); {
	case !head.Exists():
		r = nil
	case r != nil && r.IsOf(head) && !errors.Is(failed.Err, archived.ErrNoRoot):
		if failed.Err == nil || time.Since(failed.Last) < quietTime {
			return nil
		}
		err = a.client.Probe(ctx, r)
	case written != nil && written.IsOf(head) && failed.Err == nil:
		r = written
	default:
		r, err = a.loadRoot(ctx, head)
	}
	if err == nil {
		a.loaded.Store(r)
		a.note(reading, nil)
		a.changed.Changed()
	}
	return err
}

// waiting is the search for the first message that the archive lacks. The store's own records wait for no upload.
type waiting struct {
	physical int64 // of the message, or where the search continues
	rewind   *rewinds.Rewind
	stored   int64     // its store time in ms since 1970
	found    time.Time // zero: there is none
}

// errEnough ends a scan.
var errEnough = errors.New("enough records were read")

// findOldest continues that search, for an archive that ends at a physical offset.
func (a *Archiver) findOldest(ctx context.Context, end int64) {
	o := &a.options
	a.mu.Lock()
	w := a.oldest
	a.mu.Unlock()
	if rewind := o.Queues.LastRewind(); w.physical < end || w.rewind != rewind {
		w = waiting{physical: end, rewind: rewind}
	}
	if to := o.Log.Max(); w.found.IsZero() && w.physical < to {
		err := o.Records.Read(ctx, w.physical, to, func(v *message.View, physical int64) error {
			if !v.Queued() || !trim.IsArchivedTopic(string(v.Topic())) {
				return nil
			}
			w.physical, w.stored, w.found = physical, v.StoreTimestamp(), time.Now()
			return errEnough
		}, nil)
		if err == nil { // the upload reports an error
			w.physical = to
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.oldest = w
}

// lag returns how long the first message from a physical offset on has waited, or 0.
func (a *Archiver) lag(end int64) time.Duration {
	now := a.options.Clock()
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.oldest.found.IsZero() || a.oldest.physical < end {
		return 0
	}
	return max(time.Since(a.oldest.found), now.Sub(time.UnixMilli(a.oldest.stored)))
}

// Stats are the figures of an archive. warmlog.ArchiveStats has the same fields, and documents them.
type Stats struct {
	Bucket                                                     string
	End, LagBytes                                              int64
	Lag                                                        time.Duration
	Objects, Bytes, LostBytes                                  int64
	Requests, Failures, UploadedBytes, DownloadedBytes, Memory int64
	Branch                                                     string
}

// Stats returns the current figures, or nil unless [Archiver.IsUsed].
func (a *Archiver) Stats() *Stats {
	if !a.IsUsed() {
		return nil
	}
	h, log := a.Head(), a.options.Log
	s := &Stats{End: h.End, Lag: a.lag(h.End), Objects: h.Objects, Bytes: h.Bytes, LostBytes: h.Lost}
	a.mu.Lock()
	oldest := a.oldest.physical
	s.Branch = cmp.Or(a.heads.origin.Branch, h.Branch).String()
	a.mu.Unlock()
	s.LagBytes = max(log.Max()-max(h.End, oldest, log.Min()), 0)
	if h.Exists() && a.options.Host.IsMaster() {
		s.LostBytes += max(log.Min()-a.Offer().End, 0)
	}
	if a.client != nil {
		c := a.client.Stats()
		s.Bucket, s.Requests, s.Failures, s.Memory = a.options.Bucket.String(), c.Requests, c.Failures, c.Memory
		s.UploadedBytes, s.DownloadedBytes = c.UploadedBytes, c.DownloadedBytes
	}
	return s
}
