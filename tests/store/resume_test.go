package store_test

import (
	"context"
	"encoding/json"
	"errors"
	"iter"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/progress"
)

// resumer reads orders/0 from a position that has been through JSON.
type resumer func(s *warmlog.Store, from warmlog.Position) followed

// eachResumer runs a test with FollowFrom and FollowMessages. Time is simulated.
func eachResumer(t *testing.T, test func(t *testing.T, resume resumer, isLog bool)) {
	storetest.Each(t, map[string]bool{"queue": false, "log": true}, func(t *testing.T, isLog bool) {
		synctest.Test(t, func(t *testing.T) {
			test(t, func(s *warmlog.Store, from warmlog.Position) followed {
				text, err := json.Marshal(from)
				must(t, err)
				var loaded warmlog.Position
				must(t, json.Unmarshal(text, &loaded))
				if loaded != from {
					t.Fatalf("%s is loaded as %v", text, loaded)
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				items := s.FollowFrom(ctx, "orders", 0, loaded)
				if isLog {
					items = s.FollowMessages(ctx, loaded)
				}
				next, stop := iter.Pull2(items)
				t.Cleanup(cancel)
				t.Cleanup(stop)
				return followed{t, next}
			}, isLog)
		})
	})
}

func expiringOptions() warmlog.Options {
	o := replicaOptions(warmlog.Written, getmessage.Master)
	o.Retention = warmlog.Retention{MaxBytes: 4 * replicaSegment}
	o = storetest.ManualRetention(o)
	return o
}

// fillLog appends so much that retention deletes all records that a store has now.
func fillLog(t *testing.T, s *warmlog.Store) {
	for range 21 {
		_, err := s.Append(t.Context(), storetest.Message("filler", 0, 0, replicaSegment/4))
		must(t, err)
	}
	must(t, s.Dispatch(t.Context()))
}

func TestSavedPositionAfterADeletion(t *testing.T) {
	t.Parallel()
	storetest.Each(t, map[string]int64{"shorter": 4, "equal": 10, "longer": 15}, func(t *testing.T, end int64) {
		storetest.Each(t, map[string]bool{"tombstone": false, "expired": true}, func(t *testing.T, expires bool) {
			synctest.Test(t, func(t *testing.T) {
				s := storetest.Create(t, t.TempDir(), expiringOptions())
				storetest.Append(t, s, "orders", 0, 0, 10)
				var b getmessage.Batch
				defer b.Release()
				req := getmessage.Request{Topic: "orders"}
				must(t, s.Pull(t.Context(), &req, &b))
				var saved warmlog.Position
				for _, v := range b.Records() {
					saved = saved.After(&v)
				}
				if saved.Offset() != 10 {
					t.Fatalf("%v is at %d, want 10", saved, saved.Offset())
				}
				deleteOrders(t, s)
				if expires {
					fillLog(t, s)
					retained(t, s)
				}
				storetest.Append(t, s, "orders", 0, 0, int(end))
				s, _ = again(t, s, s.Dir(), expiringOptions(), false)
				for _, r := range []*warmlog.Store{s, storetest.Open(t, s.Dir(), warmlog.Options{})} {
					next, stop := iter.Pull2(r.FollowFrom(t.Context(), "orders", 0, saved))
					f := followed{t, next}
					f.item(warmlog.ErrBeyond)
					f.messages(0, end)
					stop()
				}
			})
		})
	})
}

// The new records have the sizes of the lost ones, and the clock of their master is behind.
func TestSavedPositionAfterTheLogHasLostItsEnd(t *testing.T) {
	t.Parallel()
	for _, row := range []struct{ kept, end, repeatsFrom int64 }{{37, 38, 31}, {37, 50, 31}, {20, 40, 1}, {0, 40, 0}} {
		eachResumer(t, func(t *testing.T, resume resumer, _ bool) {
			o := replicaOptions(warmlog.Written, getmessage.Master)
			var lag time.Duration
			o.Clock = func() time.Time { return time.Now().Add(-lag) }
			s := storetest.Create(t, t.TempDir(), o)
			storetest.Append(t, s, "orders", 0, 0, 40)
			saved := resume(s, warmlog.Position{}).messages(0, 40).Position
			cut, _, err := s.Locate(t.Context(), "orders", 0, row.kept)
			must(t, err)
			truncateMaster(t, s, cut)
			must(t, s.Close())
			lag = time.Hour
			s = storetest.Create(t, s.Dir(), o)
			storetest.Append(t, s, "orders", 0, row.kept, int(row.end-row.kept))

			f := resume(s, saved)
			reported := f.item(warmlog.ErrBeyond).Position
			f.messages(row.repeatsFrom, row.end)
			resume(s, reported).messages(row.repeatsFrom, row.end)
		})
	}
}

func TestSavedPositionReportsExpiredMessages(t *testing.T) {
	eachResumer(t, func(t *testing.T, resume resumer, _ bool) {
		s := storetest.Create(t, t.TempDir(), expiringOptions())
		storetest.Append(t, s, "orders", 0, 0, 1)
		saved := resume(s, warmlog.Position{}).messages(0, 1).Position
		low := expireOrders(t, s, 1)
		reported := resume(s, saved).item(warmlog.ErrGone).Position
		resume(s, reported).messages(low, 501)
	})
}

func TestSavedPositionAtASlaveThatLags(t *testing.T) {
	storetest.Each(t, map[string]bool{"catches up": false, "promoted": true}, func(t *testing.T, isPromoted bool) {
		eachResumer(t, func(t *testing.T, resume resumer, _ bool) {
			master := storetest.Create(t, t.TempDir(), replicaOptions(warmlog.Written, getmessage.Master))
			slave := storetest.Create(t, t.TempDir(), replicaOptions(warmlog.Written, getmessage.Slave))
			storetest.Append(t, master, "orders", 0, 0, 3)
			replicate(t, slave, master, master.Stats().Written)
			storetest.Append(t, master, "orders", 0, 3, 5)
			saved := resume(master, warmlog.Position{}).messages(0, 6).Position
			time.AfterFunc(time.Second, func() {
				if isPromoted {
					must(t, slave.SetRole(t.Context(), getmessage.Master))
					storetest.Append(t, slave, "orders", 0, 3, 5)
				} else {
					replicate(t, slave, master, master.Stats().Written)
				}
			})
			f := resume(slave, saved)
			if isPromoted {
				f.item(warmlog.ErrBeyond)
				f.messages(1, 6)
			}
			f.messages(6, 8)
			f.item(context.DeadlineExceeded)
		})
	})
}

func TestPositionOfAnotherQueueSkipsNothing(t *testing.T) {
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	storetest.Append(t, s, "orders", 0, 0, 2)
	storetest.Append(t, s, "orders", 1, 0, 2)
	for item, err := range s.FollowFrom(t.Context(), "orders", 1, warmlog.PositionAt(1)) {
		must(t, err)
		next, stop := iter.Pull2(s.FollowFrom(t.Context(), "orders", 0, item.Position))
		f := followed{t, next}
		f.item(warmlog.ErrBeyond)
		f.messages(0, 2)
		stop()
		break
	}
}

func TestBookmarkWithAnOffsetLoadsAsAPosition(t *testing.T) {
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	storetest.Append(t, s, "orders", 0, 0, 5)
	path := filepath.Join(t.TempDir(), "consumer.json")
	old, err := progress.OpenBookmark[int64](path, nil)
	must(t, err)
	must(t, old.Set(3))
	must(t, old.Close())
	for want := int64(3); want < 5; want++ {
		bookmark, err := progress.OpenBookmark[warmlog.Position](path, nil)
		must(t, err)
		for item, err := range s.FollowFrom(t.Context(), "orders", 0, bookmark.Position()) {
			must(t, err)
			must(t, storetest.Check(&item.View, "orders", 0, want))
			must(t, bookmark.Set(item.Position))
			break
		}
		must(t, bookmark.Close())
	}
	text, err := os.ReadFile(path)
	must(t, err)
	if len(text) > 200 {
		t.Errorf("the bookmark has %d bytes: %s", len(text), text)
	}
}

func TestMalformedPositionsAreRefused(t *testing.T) {
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	storetest.Append(t, s, "orders", 0, 0, 1)
	var valid string
	for item, err := range s.FollowFrom(t.Context(), "orders", 0, warmlog.Position{}) {
		must(t, err)
		valid = item.Position.String()
		break
	}
	texts := map[string]error{"": warmlog.ErrInvalid, "x": warmlog.ErrInvalid, "1@Ag": warmlog.ErrUnsupported}
	texts[valid+"AAAA"] = warmlog.ErrInvalid
	for end := len("1@"); end < len(valid); end++ {
		texts[valid[:end]] = warmlog.ErrInvalid
	}
	for text, want := range texts {
		var p warmlog.Position
		if err := p.UnmarshalText([]byte(text)); !errors.Is(err, want) || p != (warmlog.Position{}) {
			t.Errorf("%q is decoded as %v: %v", text, p, err)
		}
	}
}
