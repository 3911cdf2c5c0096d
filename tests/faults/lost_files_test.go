package faults_test

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// The tests of this file run on a simulated clock. noticeTime is the time in which a store must notice a loss.
const noticeTime = 2 * time.Second

func lastSegment(s *warmlog.Store) string { return s.Segments()[len(s.Segments())-1].File }

// replaceByCopy moves a directory aside, and puts a copy in its place.
func replaceByCopy(dir string) error {
	return errors.Join(os.Rename(dir, dir+".old"), os.CopyFS(dir, os.DirFS(dir+".old")))
}

// idleStore returns a store with several segments, which has nothing left to write.
func idleStore(t *testing.T, dir string, o warmlog.Options) *warmlog.Store {
	s := storetest.Create(t, dir, o)
	storetest.Append(t, s, "orders", 0, 0, 600)
	time.Sleep(time.Minute)
	return s
}

// wantFailure checks that a store reports a failure before an append is tried, and then refuses that.
func wantFailure(t *testing.T, s *warmlog.Store, text string) {
	t.Helper()
	if c := storetest.Condition(s, warmlog.AppendFailed, ""); c == nil || !strings.Contains(c.Err.Error(), text) {
		t.Errorf("the conditions are %v, want a failure with %q", s.Stats().Conditions, text)
	}
	if _, err := s.Append(t.Context(), storetest.Message("orders", 0, 600, 200)); !errors.Is(err, warmlog.ErrFailed) {
		t.Errorf("an append returns %v", err)
	}
}

func TestIdleStoreNoticesThatItsFilesAreGone(t *testing.T) {
	type loss func(paths layout.Store, segment string) error
	bubble.Each(t, map[string]loss{
		"renamed":         func(p layout.Store, _ string) error { return os.Rename(string(p), string(p)+".old") },
		"deleted":         func(p layout.Store, _ string) error { return os.RemoveAll(string(p)) },
		"copied":          func(p layout.Store, _ string) error { return replaceByCopy(string(p)) },
		"log deleted":     func(p layout.Store, _ string) error { return os.RemoveAll(p.CommitLog()) },
		"log copied":      func(p layout.Store, _ string) error { return replaceByCopy(p.CommitLog()) },
		"state deleted":   func(p layout.Store, _ string) error { return os.Remove(p.State()) },
		"lock deleted":    func(p layout.Store, _ string) error { return os.Remove(p.Lock()) },
		"segment deleted": func(_ layout.Store, segment string) error { return os.Remove(segment) },
		"segment emptied": func(_ layout.Store, segment string) error { return os.Truncate(segment, 0) },
		"segment replaced": func(_ layout.Store, segment string) error {
			return errors.Join(os.Remove(segment), os.WriteFile(segment, make([]byte, 1<<16), 0o644))
		},
	}, func(t *testing.T, lose loss) {
		dir, failed := filepath.Join(t.TempDir(), "store"), make(chan error, 2)
		s := idleStore(t, dir, warmlog.Options{Events: warmlog.Events{Failed: func(err error) { failed <- err }}})
		must(t, lose(layout.Store(dir), lastSegment(s)))
		time.Sleep(noticeTime)
		wantFailure(t, s, dir)
		if len(failed) != 1 {
			t.Errorf("Events.Failed was called %d times", len(failed))
		}
	})
}

func TestEmptySlaveNoticesThatItsLogIsGone(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		s := storetest.Create(t, t.TempDir(), warmlog.Options{Role: getmessage.Slave})
		must(t, os.Remove(layout.Store(s.Dir()).CommitLog()))
		time.Sleep(noticeTime)
		if err := parts.Of(s).Ends().Failed; !errors.Is(err, warmlog.ErrFailed) {
			t.Errorf("the failure is %v", err)
		}
	})
}

// Another process may write the copy, because that has a lock of its own.
func TestStoreLeavesTheLogOfItsCopyAlone(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "store")
		s := idleStore(t, dir, warmlog.Options{})
		must(t, s.SetRetention(warmlog.Retention{MaxAge: time.Hour}))
		for next := int64(600); s.Stats().Written%s.SegmentSize() < s.SegmentSize()*15/16; next++ {
			storetest.Append(t, s, "orders", 0, next, 1) // until the store prepares the next segment
		}
		time.Sleep(time.Second)
		must(t, replaceByCopy(dir))
		paths := layout.Store(dir)
		before := map[string]map[string]string{paths.CommitLog(): nil, paths.ConsumeQueue(): nil}
		for part := range before {
			before[part] = storetest.Tree(t, part)
		}
		time.Sleep(2 * time.Hour)
		if err := s.Close(); !errors.Is(err, warmlog.ErrFailed) {
			t.Errorf("Close returns %v", err)
		}
		for part, files := range before {
			if !maps.Equal(files, storetest.Tree(t, part)) {
				t.Errorf("%s has changed", part)
			}
		}
	})
}

func TestStoreFollowsItsSymbolicLinks(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		target, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
		must(t, os.Symlink(target, link))
		must(t, os.Symlink(t.TempDir(), layout.Store(target).CommitLog()))
		s := idleStore(t, link, warmlog.Options{})
		must(t, s.Health())
		must(t, errors.Join(os.Remove(link), os.Symlink(t.TempDir(), link)))
		time.Sleep(noticeTime)
		wantFailure(t, s, link)
	})
}

func TestStoreGoesOnWithoutFilesThatNewMessagesDoNotNeed(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		s := idleStore(t, t.TempDir(), warmlog.Options{})
		must(t, errors.Join(os.Remove(s.Segments()[0].File), os.Remove(layout.Store(s.Dir()).Abort())))
		time.Sleep(noticeTime)
		storetest.Append(t, s, "orders", 0, 600, 1)
	})
}
