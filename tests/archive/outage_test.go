package archive_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/archive"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/buckettest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func TestOutageKeepsSegmentsAndLetsReadersWait(t *testing.T) {
	faults := map[string]buckettest.Fault{"down": buckettest.Down, "hangs": buckettest.Hang}
	bubble.Each(t, faults, func(t *testing.T, fault buckettest.Fault) {
		r := newRig(t)
		r.add(300, "a")
		r.settle()
		r.bucket.Set(fault)
		r.reopen()
		r.add(300, "a")
		const readers = 64
		results := make(chan pulled, readers)
		for range readers {
			go func() { results <- r.pull("a") }()
		}
		r.await(warmlog.ArchiveFailed, true)
		time.Sleep(3 * time.Second)
		st := r.Stats()
		if len(results) > 0 || st.Min > st.Archive.End || r.cause(warmlog.KeptUnarchived) == nil {
			t.Fatalf("%d readers have ended; the log begins at %d; %+v", len(results), st.Min, st.Archive)
		}
		rate := float64(st.Archive.Requests) / st.Archive.Lag.Seconds() // the readers share their requests
		if st.Archive.Lag < 3*time.Second || st.Archive.LagBytes < 300*body || rate > 10 {
			t.Errorf("wrong figures: %+v", st.Archive)
		}

		r.bucket.Set(nil)
		for range readers {
			if got := <-results; got != (pulled{messages: 600}) {
				t.Errorf("a reader gets %+v", got)
			}
		}
		r.await(warmlog.ArchiveFailed, false)
		r.await(warmlog.KeptUnarchived, false)
		if n := r.Stats().Segments; n > 4 {
			t.Errorf("%d segments are left", n)
		}
	})
}

func TestBucketThatIsSlowerThanAnyReaderWaitsStillServes(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := newRig(t)
		r.add(300, "a")
		r.settle()
		r.bucket.Set(func(ctx context.Context, _ buckettest.Method, _ string) error {
			wake.Pause(ctx, 4*time.Second)
			return ctx.Err()
		})
		r.reopen()
		if at, err := r.OffsetByTime(t.Context(), "a", 0, 1, consumequeue.Lower); at != 0 || err != nil {
			t.Errorf("the search finds %d, %v", at, err)
		}
		r.expect("a", pulled{messages: 300})
	})
}

func TestQuietLogIsUploadedAfterMaxDelayAndThenRests(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := newRig(t, func(o *warmlog.Options) { o.Archive.MaxDelay = 5 * time.Second })
		r.add(1, "a")
		time.Sleep(4 * time.Second)
		if st := r.Stats().Archive; st.Objects != 0 || st.Lag != 4*time.Second {
			t.Errorf("before the delay: %+v", st)
		}
		time.Sleep(2 * time.Second)
		before := r.Stats()
		if before.Archive.Objects != 1 || before.Archive.Lag != 0 || before.Archive.LagBytes != 0 {
			t.Errorf("after the delay: %+v", before.Archive)
		}
		time.Sleep(time.Minute)
		if after := r.Stats(); after.Written != before.Written {
			t.Errorf("the quiet log has grown from %d to %d", before.Written, after.Written)
		}
	})
}

func TestStoreWithoutItsBucketLosesNothingUntilItAbandonsTheArchive(t *testing.T) {
	others := map[string]func(*testing.T) warmlog.Archive{
		"none":  func(*testing.T) warmlog.Archive { return warmlog.Archive{} },
		"empty": func(t *testing.T) warmlog.Archive { return warmlog.Archive{Bucket: buckettest.New(t)} },
	}
	bubble.Each(t, others, func(t *testing.T, other func(*testing.T) warmlog.Archive) {
		r := newRig(t)
		r.add(300, "a")
		r.settle()
		right := r.options.Archive
		r.options.Archive = other(t)
		r.reopen()
		r.add(300, "a")
		r.retain()
		r.await(warmlog.ArchiveFailed, true)
		var b getmessage.Batch
		defer b.Release()
		if must(t, r.Get(t.Context(), &getmessage.Request{Topic: "a"}, &b)); b.NextOffset != 0 {
			t.Errorf("a reader is moved to %d with %v", b.NextOffset, b.Status)
		}
		r.options.Archive = right
		r.reopen()
		r.settle()
		r.expect("a", pulled{messages: 600})

		r.options.Archive = warmlog.Archive{Abandon: true}
		r.reopen()
		waitfor.True(t, "the end of the archive", func() bool { return r.Stats().Archive == nil })
		r.add(300, "a")
		r.retain()
		r.options.Archive = warmlog.Archive{}
		r.reopen()
		if got := r.pull("a"); got.lost < 600 || r.Stats().Archive != nil {
			t.Errorf("a reader gets %+v", got)
		}
		must(t, errors.Join(append(verify(t, r.bucket), r.Health())...))
	})
}

func TestOpenRefusesWrongArchive(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := newRig(t)
		r.settle()
		denying := buckettest.New(t)
		denying.Set(func(context.Context, buckettest.Method, string) error { return archive.ErrDenied })
		dir := t.TempDir()
		for want, a := range map[string]warmlog.Archive{
			archive.ErrOtherLog.Error(): {Bucket: r.bucket},
			archive.ErrNoBucket.Error(): {Bucket: archive.Dir(filepath.Join(dir, "missing"))},
			archive.ErrDenied.Error():   {Bucket: denying},
			"Archive.MaxAge is 30ns":    {Bucket: denying, MaxAge: 30},
			"no Bucket":                 {MaxAge: time.Hour},
			"Abandon excludes":          {Bucket: denying, Abandon: true},
		} {
			if _, err := warmlog.Open(dir, warmlog.Options{Archive: a}); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("Open returns %v, want %q", err, want)
			}
		}
	})
}

func TestArchiveBeginsWithTheLogThatAStoreStillHas(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		var later warmlog.Archive
		r := newRig(t, func(o *warmlog.Options) { later, o.Archive = o.Archive, later })
		r.add(300, "a")
		r.retain()
		before := r.pull("a")
		r.options.Archive, r.options.Retention.MaxBytes = later, segment
		r.reopen()
		r.add(300, "a")
		r.settle()
		r.expect("a", pulled{messages: before.messages + 300, lost: before.lost})
	})
}

func TestReadOnlyStoreFollowsTheArchiveOfItsWriter(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := newRig(t)
		r.add(300, "a")
		r.settle()
		reader := &rig{t: t, dir: r.dir, options: warmlog.Options{ReadOnly: true, Archive: r.options.Archive}}
		reader.open()
		reader.expect("a", pulled{messages: 300})
		r.add(300, "a")
		r.settle()
		reader.expect("a", pulled{messages: 600})
	})
}
