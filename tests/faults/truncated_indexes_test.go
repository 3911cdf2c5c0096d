package faults_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// A queue file is truncated under 16 readers. They get the right messages or an error that names the file. Other
// queues are not affected.
func TestTruncatedQueueFile(t *testing.T) {
	s := eightSegments(t)
	path, _ := s.QueueFile("orders", 1, 0)
	whole, err := os.ReadFile(path)
	must(t, err)
	for _, mapped := range []bool{true, false} {
		for _, length := range []int64{0, 1, 20, 45, 60, 1000, pages, pages + 10} {
			if length > int64(len(whole)) {
				continue
			}
			t.Run(fmt.Sprintf("to %d mapped %v", length, mapped), func(t *testing.T) {
				defer func() { must(t, os.WriteFile(path, whole, 0o644)) }()
				store := storetest.Open(t, s.Dir(), warmlog.Options{})
				defer store.Close()
				if mapped {
					storetest.Drain(t, store, "orders", 1, 0)
				}
				var group sync.WaitGroup
				var failures, wrong atomic.Int64
				var cut, done atomic.Bool
				var after atomic.Int64
				for n := range 16 {
					group.Go(func() {
						rng := rand.New(rand.NewPCG(uint64(n), 36))
						var b getmessage.Batch
						defer b.Release()
						for ; !done.Load(); runtime.Gosched() {
							r := s.All[rng.IntN(len(s.All))]
							began := cut.Load()
							o := pullOne(store, r, &b)
							var d *message.CorruptionError
							switch {
							case o.err == nil && o.torn == nil && !o.none && len(o.corrupt) == 0:
							case r.QueueID == 1 && errors.As(o.err, &d) && d.File == path:
								wrong.Add(1)
							default:
								if failures.Add(1) < 4 {
									t.Errorf("orders/%d at %d: %v; %+v", r.QueueID, r.QueueOffset, o.err, o)
								}
							}
							if began {
								after.Add(1)
							}
						}
					})
				}
				must(t, os.Truncate(path, length))
				cut.Store(true)
				awaitReads(t, after.Load)
				done.Store(true)
				group.Wait()
				// Afterwards there are no errors: the queue is rebuilt from the log.
				var b getmessage.Batch
				for _, r := range s.Of("orders", 1) {
					if o := pullOne(store, r, &b); o.err != nil || o.torn != nil || o.none {
						t.Errorf("after the truncation: orders/1 at %d: %+v", r.QueueOffset, o)
						break
					}
				}
				b.Release()
				if got, errs := storetest.Messages(t, store, "orders", 1); len(got) != len(s.Of("orders", 1)) {
					t.Errorf("Messages: %d of %d: %v", len(got), len(s.Of("orders", 1)), errs)
				}
			})
		}
	}
}

// A queue file is deleted or truncated after the store has listed it and before the first read.
func TestQueueFileRemovedAfterListing(t *testing.T) {
	for name, corrupt := range map[string]func(path string) error{
		"deleted":     os.Remove,
		"emptied":     func(path string) error { return os.Truncate(path, 0) },
		"shortened":   func(path string) error { return os.Truncate(path, 45) },
		"a directory": func(path string) error { return errors.Join(os.Remove(path), os.Mkdir(path, 0o755)) },
	} {
		for way, read := range map[string]func(t *testing.T, store *warmlog.Store, want int){
			"Get": func(t *testing.T, store *warmlog.Store, want int) {
				if got := storetest.Drain(t, store, "orders", 0, 0); len(got.Offsets) != want || len(got.Corrupt) > 0 {
					t.Errorf("%d of %d messages, corrupt %v", len(got.Offsets), want, got.Corrupt)
				}
			},
			"Messages": func(t *testing.T, store *warmlog.Store, want int) {
				if got, errs := storetest.Messages(t, store, "orders", 0); len(got) != want || len(errs) > 0 {
					t.Errorf("%d of %d messages: %v", len(got), want, errs)
				}
			},
		} {
			t.Run(name+" "+way, func(t *testing.T) {
				s := storetest.New(t, t.TempDir(), storetest.Options{SegmentSize: 4 * pages, QueueFileSize: 20 * 5})
				s.Fill("orders", 1, 8*4*pages)
				s.Close()
				store := storetest.Open(t, s.Dir(), warmlog.Options{CheckBytes: 1})
				_, _, err := store.QueueBounds(context.Background(), "orders", 0) // reads the first, middle and last file
				must(t, err)
				for _, n := range []int64{3, 4, 7, 11, 20} {
					path, _ := s.QueueFile("orders", 0, n*5)
					must(t, corrupt(path))
				}
				read(t, store, len(s.All))
			})
		}
	}
}

// An index file is truncated during searches. They read the log instead.
func TestTruncatedIndexFile(t *testing.T) {
	s := eightSegments(t)
	path := s.IndexFiles()[0]
	whole, err := os.ReadFile(path)
	must(t, err)
	for _, length := range []int64{0, 1, 40, 100, pages, pages + 10, 10 * pages} {
		t.Run(fmt.Sprint(length), func(t *testing.T) {
			defer func() { must(t, os.WriteFile(path, whole, 0o644)) }()
			store := storetest.Open(t, s.Dir(), warmlog.Options{})
			defer store.Close()
			var group sync.WaitGroup
			cut := make(chan struct{})
			for n := range 16 {
				group.Go(func() {
					for try := range 6 {
						if try == 3 {
							<-cut
						}
						key := (n + try) % 10
						var want []int64
						for i := key; i < len(s.All); i += 10 {
							want = append(want, s.All[i].Offset)
						}
						got, err := store.FindByKey(context.Background(), warmlog.KeyQuery{Topic: "orders", Key: fmt.Sprintf("k%d", key), Max: 1000})
						if err != nil || fmt.Sprint(got.Offsets) != fmt.Sprint(want) || got.More {
							t.Errorf("k%d: %v, want %v: %v", key, got, want, err)
						}
					}
				})
			}
			must(t, os.Truncate(path, length))
			close(cut)
			group.Wait()
		})
	}
}
