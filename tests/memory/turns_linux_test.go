package memory_test

import (
	"math"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/iosched"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/backlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/pagecache"
)

// holdTurn occupies the turn at the disk of a store that has just synced its log, until release is called.
func holdTurn(t *testing.T, s *warmlog.Store) (release func()) {
	held := make(chan struct{})
	for range 2 { // the first piece can be the rest of a turn
		go func() {
			_ = parts.Of(s).Disk.Transfer(t.Context(), iosched.Writes, math.MaxInt32, func(_, _ int64) error {
				<-held
				return os.ErrClosed
			})
		}()
	}
	synctest.Wait()
	return func() { close(held) }
}

func pullAt(t *testing.T, s *warmlog.Store, offset int64) error {
	var b getmessage.Batch
	defer b.Release()
	return s.Pull(t.Context(), &getmessage.Request{Group: "g", Topic: backlog.Topic, Offset: offset}, &b)
}

// The clock of the bubble stands still, so the last sync stays recent.
func TestBackgroundWorkWaitsForItsTurnAndTheTailDoesNot(t *testing.T) {
	const behindTail = 12 << 20
	kinds := map[string]func(*testing.T, *warmlog.Store) error{
		"pull": func(t *testing.T, s *warmlog.Store) error { return pullAt(t, s, 0) },
		"copy for a follower": func(_ *testing.T, s *warmlog.Store) error {
			_, err := parts.Of(s).ReadRaw(0, make([]byte, 1<<20))
			return err
		},
		"scan": func(t *testing.T, s *warmlog.Store) error {
			for _, err := range s.Records(t.Context(), 0) {
				if err != nil {
					return err
				}
			}
			return nil
		},
		"checkpoint": func(t *testing.T, s *warmlog.Store) error { return s.Checkpoint(t.Context()) },
		"snapshot": func(t *testing.T, s *warmlog.Store) error {
			return s.Snapshot(t.Context(), filepath.Join(t.TempDir(), "copy"))
		},
	}
	for name, work := range kinds {
		t.Run(name, func(t *testing.T) {
			l := backlog.Write(t, backlog.Shape{Queues: 1, Body: 4096}, behindTail)
			l.Evict(t)
			synctest.Test(t, func(t *testing.T) {
				s, err := warmlog.Open(l.Dir, warmlog.Options{Durability: warmlog.Flushed})
				must(t, err)
				defer func() { must(t, s.Close()) }()
				send := func() int64 {
					placed, err := s.Append(t.Context(), &message.Message{Topic: backlog.Topic, Body: []byte("new")})
					must(t, err)
					return placed.QueueOffset
				}
				must(t, pullAt(t, s, send()))
				l.Evict(t)
				release, done := holdTurn(t, s), make(chan error, 1)
				go func() { done <- work(t, s) }()
				synctest.Wait()

				newest := send()
				segment, err := os.Open(l.FirstSegment())
				storetest.Must(t, err)
				defer segment.Close()
				must(t, pagecache.Evict(segment))
				must(t, pullAt(t, s, newest))
				_, err = parts.Of(s).ReadRaw(l.Bytes-1<<20, make([]byte, 1<<20))
				must(t, err)
				if len(done) > 0 {
					t.Error("the work has not waited for its turn")
				}
				release()
				must(t, <-done)
				if send(); !parts.Of(s).Disk.IsPacing() {
					t.Error("the work has ended the turns")
				}
			})
		})
	}
}
