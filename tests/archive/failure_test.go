package archive_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/archive"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/buckettest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// staysHealthy fails the test if the store has a fault within some time.
func (r *rig) staysHealthy(d time.Duration) {
	r.t.Helper()
	for began := time.Now(); time.Since(began) < d; time.Sleep(100 * time.Millisecond) {
		must(r.t, r.Health())
	}
}

// A draft takes longer than the bucket ever stays.
func TestUploadsCountBetweenOutages(t *testing.T) {
	bubble.Each(t, map[string]time.Duration{"short": 2 * time.Second, "long": 20 * time.Second},
		func(t *testing.T, outage time.Duration) {
			const works, upload = 12 * time.Second, 4 * time.Second
			r, began := newRig(t), time.Now()
			var uploads atomic.Int64
			r.bucket.Set(func(ctx context.Context, m buckettest.Method, key string) error {
				if m == buckettest.Put && strings.HasPrefix(key, "data/") {
					wake.Pause(ctx, upload)
				}
				if time.Since(began)%(works+outage) >= works {
					return buckettest.ErrDown
				}
				if m == buckettest.Put && strings.HasPrefix(key, "data/") {
					uploads.Add(1)
				}
				return nil
			})
			r.add(500, "a")
			if outage < works {
				r.staysHealthy(time.Minute)
			}
			r.settle()
			if objects := r.Stats().Archive.Objects; uploads.Load() != objects || objects < 16 {
				t.Errorf("%d uploads have given %d objects", uploads.Load(), objects)
			}
		})
}

func TestSingleFailuresAreNoAlert(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := newRig(t, func(o *warmlog.Options) { o.ReadAheadBytes = 1 << 20 }).fill()
		var requests atomic.Int64
		r.bucket.Set(func(context.Context, buckettest.Method, string) error {
			if requests.Add(1)%5 == 0 {
				return buckettest.ErrDown
			}
			return nil
		})
		for i := range int64(6) {
			r.add(100, "a")
			r.expect("a", pulled{messages: 300 + 100*i})
			r.staysHealthy(grace)
		}
		if st := r.Stats().Archive; st.Failures < 20 || strings.Contains(r.log.String(), warmlog.ArchiveFailed) {
			t.Errorf("%+v\n%s", st, r.log)
		}
	})
}

func TestAlertBeginsWhenAnOutageHasLastedAndEndsWithIt(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := newRig(t, func(o *warmlog.Options) { o.Archive.Grace = 4 * time.Minute }).fill()
		r.bucket.Set(buckettest.Down)
		r.staysHealthy(9 * time.Second)
		before := r.Stats().Archive.Requests
		time.Sleep(2 * time.Minute) // a sweep is due, too
		if requests := r.Stats().Archive.Requests - before; r.cause(warmlog.ArchiveFailed) == nil || requests > 120 {
			t.Errorf("after %d requests the conditions are %v", requests, r.Stats().Conditions)
		}
		r.bucket.Set(nil)
		time.Sleep(6 * time.Second)
		must(t, r.Health())
	})
}

// locking is a bucket under a retention policy: it neither replaces nor deletes a young object. It also loses the
// answer to each third upload.
type locking struct {
	archive.Bucket
	t       *testing.T
	time    time.Duration
	mu      sync.Mutex
	written map[string]time.Time
}

func (b *locking) isLocked(key string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	at, exists := b.written[key]
	return exists && time.Since(at) < b.time
}

func (b *locking) Put(ctx context.Context, key string, data []byte) error {
	if b.isLocked(key) {
		return archive.ErrDenied
	}
	err := b.Bucket.Put(ctx, key, data)
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, exists := b.written[key]; exists {
		b.t.Errorf("%s is written again", key)
	}
	if b.written[key] = time.Now(); len(b.written)%3 == 0 {
		return buckettest.ErrDown
	}
	return err
}

func (b *locking) Delete(ctx context.Context, key string) error {
	if b.isLocked(key) {
		return archive.ErrDenied
	}
	return b.Bucket.Delete(ctx, key)
}

func TestRemovedMessagesLeaveABucketThatLocksItsObjects(t *testing.T) {
	locks := map[string]time.Duration{"shorter than the grace": grace / 2, "longer": 3 * grace}
	bubble.Each(t, locks, func(t *testing.T, lock time.Duration) {
		bucket := buckettest.New(t)
		bucket.Bucket = &locking{Bucket: bucket.Bucket, t: t, time: lock, written: map[string]time.Time{}}
		r := newRigIn(t, bucket).fill()
		must(t, r.DeleteTopic(t.Context(), "a"))
		r.staysHealthy(6 * grace)
		r.awaitSwept()
		r.expect("b", pulled{messages: 200})
	})
}

func TestHeldObjectKeepsNoOther(t *testing.T) {
	folders := map[string]string{"object": "data/", "root": "catalog/roots/", "head": "heads/"}
	bubble.Each(t, folders, func(t *testing.T, folder string) {
		r := newRig(t).fill()
		held := r.keys(folder)[0]
		r.bucket.Set(func(_ context.Context, m buckettest.Method, key string) error {
			if m == buckettest.Delete && key == held {
				return archive.ErrDenied
			}
			return nil
		})
		must(t, errors.Join(r.DeleteTopic(t.Context(), "a"), r.DeleteTopic(t.Context(), "b")))
		r.staysHealthy(3 * grace)
		if left := slices.DeleteFunc(r.keys("data/"), func(key string) bool { return key == held }); len(left) > 0 {
			t.Errorf("the bucket has %v", left)
		}
		if folder != "heads/" {
			r.awaitCause(warmlog.ArchiveUnswept, held)
		}
		r.bucket.Set(nil)
		r.await(warmlog.ArchiveUnswept, false)
		waitfor.True(t, "the deletion", func() bool { return !slices.Contains(r.keys(folder), held) })
	})
}
