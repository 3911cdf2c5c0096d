package store_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"runtime"
	"sync"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// lookups returns each call that looks for a message of orders/0 with the key "key", by name. A call fails if it does
// not find the message.
func lookups(s *warmlog.Store, at warmlog.Appended, before warmlog.Position) map[string]func() error {
	ctx := context.Background()
	want := func(wanted int64) func(int64, error) error {
		return func(got int64, err error) error {
			if err == nil && got != wanted {
				return fmt.Errorf("%w: %d instead of %d", errWrongAnswer, got, wanted)
			}
			return err
		}
	}
	return map[string]func() error{
		"OffsetByTime": func() error {
			return want(at.QueueOffset)(s.OffsetByTime(ctx, "orders", 0, at.StoreTimestamp, consumequeue.Lower))
		},
		"Locate": func() error {
			physical, _, err := s.Locate(ctx, "orders", 0, at.QueueOffset)
			return want(at.PhysicalOffset)(physical, err)
		},
		"Record": func() error {
			_, _, err := s.Record(at.PhysicalOffset, nil)
			return err
		},
		"RecordAt": func() error { return want(at.PhysicalOffset)(s.RecordAt(at.PhysicalOffset)) },
		"ReadRaw": func() error {
			n, err := parts.Of(s).ReadRaw(at.PhysicalOffset, make([]byte, 8))
			return want(8)(int64(n), err)
		},
		"FindByKey": func() error {
			found, err := s.FindByKey(ctx, warmlog.KeyQuery{Topic: "orders", Key: "key", From: at.StoreTimestamp})
			if err != nil {
				return err
			}
			return want(1)(int64(len(found.Offsets)), nil)
		},
		"FollowFrom": func() error {
			next, stop := iter.Pull2(s.FollowFrom(ctx, "orders", 0, before))
			defer stop()
			item, err, _ := next()
			if errors.Is(err, warmlog.ErrBeyond) || errors.Is(err, warmlog.ErrGone) {
				return fmt.Errorf("%w: %w", errWrongAnswer, err)
			}
			return want(at.QueueOffset+1)(item.Next, err)
		},
	}
}

var errWrongAnswer = errors.New("wrong answer")

// appendKeyed appends the message that lookups look for, after n others. It returns the position before that message.
func appendKeyed(t *testing.T, s *warmlog.Store, n int) (warmlog.Appended, warmlog.Position) {
	t.Helper()
	end, _ := s.QueueEnd(t.Context(), "orders", 0)
	m := storetest.Message("orders", 0, storetest.Append(t, s, "orders", 0, end, n), 200)
	m.Keys = "key"
	at, err := s.Append(t.Context(), m)
	must(t, err)
	if at.QueueOffset == 0 {
		return at, warmlog.Position{}
	}
	previous, _, err := s.Locate(t.Context(), "orders", 0, at.QueueOffset-1)
	must(t, err)
	v, _, err := s.Record(previous, nil)
	must(t, err)
	return at, warmlog.Position{}.After(&v)
}

func TestUnreadableSegmentFailsLookups(t *testing.T) {
	storetest.Each(t, map[string]func(path string) error{
		"emptied":     func(path string) error { return os.Truncate(path, 0) },
		"a directory": func(path string) error { return errors.Join(os.Remove(path), os.Mkdir(path, 0o755)) },
		"a loop":      func(path string) error { return errors.Join(os.Remove(path), os.Symlink(path, path)) },
	}, func(t *testing.T, spoil func(string) error) {
		o := warmlog.Options{Clock: tickingClock()}
		s := storetest.Create(t, t.TempDir(), o)
		at, position := appendKeyed(t, s, 250)
		storetest.Append(t, s, "orders", 0, 251, 400)
		must(t, s.Close())
		s = storetest.Open(t, s.Dir(), o) // it has not opened the segment yet
		must(t, spoil(s.Segments()[at.PhysicalOffset/s.SegmentSize()].File))
		for name, lookup := range lookups(s, at, position) {
			if err := lookup(); err == nil || errors.Is(err, errWrongAnswer) {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

func TestCloseEndsIterationsWithErrClosed(t *testing.T) {
	type views = iter.Seq2[*message.View, error]
	storetest.Each(t, map[string]func(*warmlog.Store) views{
		"Messages": func(s *warmlog.Store) views { return s.Messages(context.Background(), "orders", 0, 0) },
		"Records":  func(s *warmlog.Store) views { return s.Records(context.Background(), 0) },
	}, func(t *testing.T, all func(*warmlog.Store) views) {
		s := storetest.Create(t, t.TempDir(), warmlog.Options{})
		storetest.Append(t, s, "orders", 0, 0, 400)
		var errs []error
		for _, err := range all(s) {
			errs = append(errs, err)
			_ = s.Close()
		}
		if len(errs) != 2 || !errors.Is(errs[1], warmlog.ErrClosed) {
			t.Errorf("%d items, the last with %v", len(errs), errs[len(errs)-1])
		}
	})
}

func TestCloseEndsLookupsWithErrClosed(t *testing.T) {
	t.Parallel()
	o := warmlog.Options{Clock: tickingClock()}
	s := storetest.Create(t, t.TempDir(), o)
	at, position := appendKeyed(t, s, 250)
	must(t, s.Close())
	for range 40 {
		s := storetest.Open(t, s.Dir(), o)
		var begun, ended sync.WaitGroup
		for name, lookup := range lookups(s, at, position) {
			begun.Add(1)
			ended.Go(func() {
				err := lookup()
				for begun.Done(); err == nil; runtime.Gosched() {
					err = lookup()
				}
				if !errors.Is(err, warmlog.ErrClosed) {
					t.Errorf("%s: %v", name, err)
				}
			})
		}
		waitfor.Return(t, "the first lookups", begun.Wait)
		must(t, s.Close())
		waitfor.Return(t, "the last lookups", ended.Wait)
	}
}
