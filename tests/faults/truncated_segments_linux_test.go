package faults_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// A segment is truncated in the middle of a page, under 16 readers and a producer. Only reads of this segment
// fail, and all returned messages are complete.
func TestTruncatedSegmentUnderAppends(t *testing.T) {
	const size, before = 64 << 10, 1000
	dir := t.TempDir()
	s := storetest.Create(t, dir, warmlog.Options{SegmentSize: size})
	defer s.Close()
	at := make([]int64, before) // physical offsets
	for off := range int64(before) {
		r, err := s.Append(context.Background(), storetest.Message("t", 0, off, 500))
		must(t, err)
		at[off] = r.PhysicalOffset
	}
	must(t, s.Dispatch(context.Background()))
	must(t, s.Checkpoint(context.Background()))
	path := filepath.Join(dir, "commitlog", fmt.Sprintf("%020d", 3*size))
	var pulls, appended atomic.Int64
	var stop atomic.Bool
	var workers sync.WaitGroup
	for n := range uint64(16) {
		workers.Go(func() {
			rng := rand.New(rand.NewPCG(n, 35))
			var b getmessage.Batch
			defer b.Release()
			for ; !stop.Load(); pulls.Add(1) {
				off := rng.Int64N(before)
				err := s.Get(context.Background(), &getmessage.Request{Topic: "t", Offset: off, MaxMessages: 1}, &b)
				there := at[off]/size == 3
				var d *message.CorruptionError
				switch {
				case err != nil && (!there || !errors.As(err, &d) || d.File != path):
					t.Errorf("message %d at %d: %v", off, at[off], err)
				case err == nil && len(b.Records()) == 0 && !there:
					t.Errorf("message %d at %d: %v", off, at[off], b.Status)
				case err == nil && len(b.Records()) > 0:
					v := &b.Records()[0]
					if err := getmessage.Guard(func() {
						if err := v.Check(); err != nil && !there {
							t.Errorf("message %d at %d: %v", off, at[off], err)
						}
					}); err != nil && !there {
						t.Errorf("message %d at %d: %v", off, at[off], err)
					}
				}
			}
		})
	}
	workers.Go(func() {
		for off := int64(before); !stop.Load(); off++ {
			if _, err := s.Append(context.Background(), storetest.Message("t", 0, off, 500)); err != nil {
				t.Errorf("append %d: %v", off, err)
				return
			}
			appended.Add(1)
		}
	})
	waitfor.AtLeast(t, "reads", 501, pulls.Load)
	waitfor.AtLeast(t, "appends", 11, appended.Load)
	must(t, os.Truncate(path, 20<<10+100))
	from, more := pulls.Load(), appended.Load()
	waitfor.AtLeast(t, "reads after the truncation", from+2001, pulls.Load)
	waitfor.AtLeast(t, "appends after the truncation", more+101, appended.Load)
	stop.Store(true)
	workers.Wait()
}
