package store_test

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// savedStore is a closed store with several segments, and its snapshot. Full segments are hard links.
type savedStore struct {
	dir, to  string
	segments []string
}

const savedMessages = 900

func newSavedStore(t *testing.T) savedStore {
	t.Helper()
	b := savedStore{dir: filepath.Join(t.TempDir(), "store"), to: filepath.Join(t.TempDir(), "copy")}
	s := storetest.Create(t, b.dir, warmlog.Options{})
	storetest.Append(t, s, "orders", 0, 0, savedMessages)
	must(t, os.MkdirAll(layout.Store(b.dir).Config(), 0o755))
	must(t, os.WriteFile(b.offsets(), []byte(`{"offsetTable":{"orders@billing":{0:7}}}`), 0o644))
	must(t, s.Snapshot(t.Context(), b.to))
	for _, seg := range s.Segments() {
		b.segments = append(b.segments, seg.File)
	}
	must(t, s.Close())
	if len(b.segments) < 4 {
		t.Fatalf("only %d segments", len(b.segments))
	}
	return b
}

func (b savedStore) offsets() string {
	return filepath.Join(layout.Store(b.dir).Config(), "consumerOffset.json")
}

func (b savedStore) last() string { return b.segments[len(b.segments)-1] }

// snapshot takes the next snapshot through a store with some options.
func (b savedStore) snapshot(ctx context.Context, o warmlog.Options) error {
	s, err := warmlog.Open(b.dir, o)
	if err != nil {
		return err
	}
	defer s.Close()
	return s.Snapshot(ctx, b.to)
}

// write opens the store, appends messages to a queue, and closes it.
func (b savedStore) write(t *testing.T, topic string, n int) {
	t.Helper()
	s := storetest.Create(t, b.dir, warmlog.Options{AcceptLoss: true})
	storetest.Append(t, s, topic, 0, 0, n)
	must(t, s.Close())
}

// unshare gives a file an inode of its own, and returns its path.
func unshare(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	must(t, err)
	must(t, os.Remove(path))
	must(t, os.WriteFile(path, content, 0o644))
	return path
}

func TestSnapshotOfAStoreWithLossesKeepsTheLastOne(t *testing.T) {
	t.Parallel()
	storetest.Each(t, map[string]func(*testing.T, savedStore){
		"first segment":  func(t *testing.T, b savedStore) { must(t, os.Remove(b.segments[0])) },
		"middle segment": func(t *testing.T, b savedStore) { must(t, os.Remove(b.segments[1])) },
		"last segment":   func(t *testing.T, b savedStore) { must(t, os.Remove(b.last())) },
		"first segment and a restart": func(t *testing.T, b savedStore) {
			must(t, os.Remove(b.segments[0]))
			b.write(t, "later", 3)
		},
		"first segment and the state": func(t *testing.T, b savedStore) {
			must(t, os.Remove(b.segments[0]))
			must(t, os.RemoveAll(filepath.Join(b.dir, "warmlog")))
		},
		"first segment and a corrupt record of retention": func(t *testing.T, b savedStore) {
			must(t, os.Remove(b.segments[0]))
			storetest.Flip(t, layout.Store(b.dir).Expired(), 10, 0)
		},
		"last segment and new messages": func(t *testing.T, b savedStore) {
			must(t, os.Remove(b.last()))
			b.write(t, "later", 400)
		},
		"short segment":   func(t *testing.T, b savedStore) { must(t, os.Truncate(unshare(t, b.segments[1]), 500)) },
		"corrupt segment": func(t *testing.T, b savedStore) { storetest.Flip(t, unshare(t, b.segments[1]), 90, 0) },
		"corrupt segment that has filled up": func(t *testing.T, b savedStore) {
			b.write(t, "later", 400)
			storetest.Flip(t, b.last(), 90, 0)
		},
		"emptied": func(t *testing.T, b savedStore) {
			must(t, os.RemoveAll(b.dir))
			b.write(t, "later", 0)
		},
		"another store with a longer log": func(t *testing.T, b savedStore) {
			must(t, os.RemoveAll(b.dir))
			b.write(t, "others", 2*savedMessages)
		},
		"lost progress":    func(t *testing.T, b savedStore) { must(t, os.Remove(b.offsets())) },
		"corrupt progress": func(t *testing.T, b savedStore) { must(t, os.Truncate(b.offsets(), 20)) },
	}, func(t *testing.T, lose func(*testing.T, savedStore)) {
		b := newSavedStore(t)
		before := storetest.Tree(t, layout.Store(b.to).CommitLog())
		lose(t, b)
		if b.snapshot(t.Context(), warmlog.Options{ReadOnly: true}) == nil {
			t.Error("no error")
		}
		if !maps.Equal(before, storetest.Tree(t, layout.Store(b.to).CommitLog())) {
			t.Error("the log of the snapshot has changed")
		}
		storetest.Whole(t, storetest.Open(t, b.to, warmlog.Options{}), "orders", 0, savedMessages)
	})
}

func TestFirstSnapshotReportsAMissingSegment(t *testing.T) {
	t.Parallel()
	b := newSavedStore(t)
	b.to = t.TempDir()
	must(t, os.Remove(b.segments[1]))
	if err := b.snapshot(t.Context(), warmlog.Options{}); !strings.Contains(fmt.Sprint(err), b.segments[1]) {
		t.Errorf("error %v", err)
	}
}

func TestSnapshotFollowsRetention(t *testing.T) {
	t.Parallel()
	storetest.Each(t, map[string]int{"within the last copy": 0, "past its end": 900}, func(t *testing.T, more int) {
		b := newSavedStore(t)
		s := storetest.Create(t, b.dir, warmlog.Options{})
		storetest.Append(t, s, "orders", 0, savedMessages, more)
		expireAllBut(t, s, 2)
		begin, end := s.Bounds()
		must(t, s.Close())
		must(t, b.snapshot(t.Context(), warmlog.Options{ReadOnly: true}))
		if from, to := storetest.Open(t, b.to, warmlog.Options{}).Bounds(); from != begin || to != end || from == 0 {
			t.Errorf("the copy has %d to %d, the store %d to %d", from, to, begin, end)
		}
	})
}

// expireAllBut lets retention delete all but some segments.
func expireAllBut(t *testing.T, s *warmlog.Store, segments int64) {
	t.Helper()
	must(t, s.SetRetention(warmlog.Retention{MaxBytes: segments * s.SegmentSize()}))
	_, err := s.Retain(t.Context())
	must(t, err)
}

// RocketMQ deletes its first segment without a record.
func TestSnapshotFollowsRetentionOfRocketMQ(t *testing.T) {
	t.Parallel()
	b := newSavedStore(t)
	b.to = t.TempDir()
	must(t, os.RemoveAll(filepath.Join(b.dir, "warmlog")))
	must(t, b.snapshot(t.Context(), warmlog.Options{ReadOnly: true}))
	must(t, os.Remove(b.segments[0]))
	must(t, b.snapshot(t.Context(), warmlog.Options{ReadOnly: true}))
	if from, _ := storetest.Open(t, b.to, warmlog.Options{}).Bounds(); from == 0 {
		t.Error("the copy still has the segment")
	}
}

func TestSnapshotHealsACorruptCopy(t *testing.T) {
	t.Parallel()
	b := newSavedStore(t)
	first, _ := firstSegment(t, b.to)
	storetest.Flip(t, unshare(t, first), 90, 0)
	storetest.WriteAt(t, first, 5000, make([]byte, 5000))
	must(t, b.snapshot(t.Context(), warmlog.Options{}))
	storetest.Whole(t, storetest.Open(t, b.to, warmlog.Options{}), "orders", 0, savedMessages)
}

// Each copy has one generation of a topic that is deleted and created again all the time.
func TestSnapshotWhileTopicsAreDeleted(t *testing.T) {
	t.Parallel()
	s, to := storetest.Create(t, t.TempDir(), warmlog.Options{}), t.TempDir()
	for id := range int32(30) {
		storetest.Append(t, s, "orders", id, 0, 1)
	}
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() {
		for round := int64(0); ctx.Err() == nil; round++ {
			for off := range 1 + round%3*70 {
				_, _ = s.Append(ctx, storetest.Message("reply", 0, off, 10))
			}
			if round%2 == 0 {
				_ = s.Checkpoint(ctx)
			}
			_ = s.DeleteTopic(ctx, "reply")
		}
	})
	for range storetest.Rounds(5) {
		must(t, s.Snapshot(t.Context(), to))
		copied := storetest.Open(t, to, warmlog.Options{})
		storetest.Whole(t, copied, "orders", 29, 1)
		if end, err := copied.QueueEnd(t.Context(), "reply", 0); err == nil && end > 0 {
			storetest.Whole(t, copied, "reply", 0, end)
		}
		storetest.Sound(t, copied)
		must(t, copied.Close())
	}
}

// A process was killed between the record of a deletion and the deletion. The segment stays, and is lost later.
func TestSnapshotReportsTheLossOfASegmentThatWasAboutToExpire(t *testing.T) {
	t.Parallel()
	b := newSavedStore(t)
	second, _ := layout.ParseFileName(filepath.Base(b.segments[1]))
	must(t, layout.WriteExpiry(layout.Store(b.dir), layout.Expiry{Below: second, RecordsEnd: second}))
	b.write(t, "later", 0)
	must(t, os.Remove(b.segments[0]))
	if err := b.snapshot(t.Context(), warmlog.Options{}); !strings.Contains(fmt.Sprint(err), b.segments[0]) {
		t.Errorf("error %v", err)
	}
}

func TestSnapshotFollowsASlaveThatStartsOver(t *testing.T) {
	t.Parallel()
	b, ctx := newSavedStore(t), t.Context()
	master := storetest.Create(t, t.TempDir(), warmlog.Options{})
	storetest.Append(t, master, "orders", 0, 0, 3*savedMessages)
	expireAllBut(t, master, 2)
	slave := storetest.Create(t, b.dir, warmlog.Options{Role: getmessage.Slave})
	must(t, parts.Of(slave).StartOver(ctx))
	if err := slave.Snapshot(ctx, b.to); err == nil || strings.Contains(err.Error(), "restore") {
		t.Errorf("without a log: error %v", err)
	}

	begin, _ := master.Bounds()
	segment := make([]byte, master.SegmentSize())
	_, err := parts.Of(master).ReadRaw(begin, segment)
	must(t, err)
	must(t, parts.Of(slave).SetVisibleLimit(begin+master.SegmentSize()))
	must(t, parts.Of(slave).AppendRaw(ctx, begin, segment))
	must(t, slave.Snapshot(ctx, b.to))
}
