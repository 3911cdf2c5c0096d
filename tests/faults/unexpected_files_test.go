package faults_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/offline"
	"golang.org/x/sys/unix"
)

// readAll opens a store read-only, calls all read methods and closes it.
func readAll(t testing.TB, dir string, o warmlog.Options) error {
	t.Helper()
	o.ReadOnly = true
	store, err := warmlog.Open(dir, o)
	if err != nil {
		return err
	}
	defer store.Close()
	ctx := context.Background()
	var b getmessage.Batch
	for _, q := range store.Queues() {
		for off := int64(-1); off < 300; off += 7 {
			_ = store.Get(ctx, &getmessage.Request{Topic: q.Topic, QueueID: q.ID, Offset: off}, &b)
		}
		for range store.Messages(ctx, q.Topic, q.ID, 0) {
		}
		_, _ = store.OffsetByTime(ctx, q.Topic, q.ID, 1700000000100, consumequeue.Upper)
	}
	b.Release()
	for range store.Records(ctx, 0) {
	}
	_, _ = store.FindByKey(ctx, warmlog.KeyQuery{Topic: "orders", Key: "k7"})
	_, _ = store.FindByKey(ctx, warmlog.KeyQuery{Topic: "orders", Key: "no such"})
	_, _ = offline.Inspect(ctx, store)
	_, _ = offline.Verify(ctx, store, nil, func(*message.CorruptionError) {})
	return nil
}

// checkUnchanged checks that test changes no file below a directory.
func checkUnchanged(t testing.TB, dir string, test func()) {
	t.Helper()
	before := storetest.Tree(t, dir)
	test()
	after := storetest.Tree(t, dir)
	for name := range maps.Keys(before) {
		if after[name] != before[name] {
			t.Errorf("%s has changed: %s, was %s", name, after[name], before[name])
		}
	}
	for name := range maps.Keys(after) {
		if _, ok := before[name]; !ok {
			t.Errorf("%s was made", name)
		}
	}
}

// fiveSegments returns a store with five segments, three queues of several files each, and two index files.
func fiveSegments(t *testing.T) *storetest.Store {
	s := storetest.New(t, t.TempDir(), storetest.Options{SegmentSize: 8 << 10, QueueFileSize: 20 * 20, IndexEntries: 40})
	for n := 0; s.Pos() < 5*8<<10-1000; n++ {
		m := s.Message("orders", int32(n)%3, 100+n*37%200)
		m.Keys = fmt.Sprintf("k%d", n%20)
		s.Put(m)
	}
	return s
}

// The log directory contains foreign files and segments of a wrong size.
func TestUnexpectedSegmentFiles(t *testing.T) {
	const size = 8 << 10
	log := func(s *storetest.Store, name string) string { return filepath.Join(s.Paths.CommitLog(), name) }
	seg := func(s *storetest.Store, n int64) string { path, _ := s.Segment(n * size); return path }
	rows := map[string]struct {
		corrupt func(t *testing.T, s *storetest.Store)
		end     func(s *storetest.Store) int64 // end offset of the last record; nil: unchanged
		note    string                         // file name in a note
		fails   func(s *storetest.Store) (path string, words []string)
	}{
		"an empty last segment": {func(t *testing.T, s *storetest.Store) { must(t, os.WriteFile(seg(s, 5), nil, 0o644)) }, nil, layout.FileName(5 * size), nil},
		"an empty last segment beside one made in advance": {func(t *testing.T, s *storetest.Store) {
			must(t, os.WriteFile(seg(s, 5), make([]byte, size), 0o644))
			must(t, os.WriteFile(seg(s, 6), nil, 0o644))
		}, nil, layout.FileName(6 * size), nil},
		"a last segment cut at the tail":           {func(t *testing.T, s *storetest.Store) { must(t, os.Truncate(seg(s, 4), s.Pos()%size)) }, nil, layout.FileName(4 * size), nil},
		"a last segment cut a page after the tail": {func(t *testing.T, s *storetest.Store) { must(t, os.Truncate(seg(s, 4), size-1)) }, nil, layout.FileName(4 * size), nil},
		"a last segment cut within a record": {func(t *testing.T, s *storetest.Store) {
			must(t, os.Truncate(seg(s, 4), s.All[len(s.All)-4].Offset%size+50))
		}, func(s *storetest.Store) int64 { return s.All[len(s.All)-4].Offset }, layout.FileName(4 * size), nil},
		"a last segment cut between records": {func(t *testing.T, s *storetest.Store) {
			must(t, os.Truncate(seg(s, 4), s.All[len(s.All)-4].Offset%size))
		}, func(s *storetest.Store) int64 { return s.All[len(s.All)-4].Offset }, layout.FileName(4 * size), nil},
		"a last segment of one byte": {func(t *testing.T, s *storetest.Store) { must(t, os.Truncate(seg(s, 4), 1)) }, func(s *storetest.Store) int64 { return 4 * size }, layout.FileName(4 * size), nil},
		"a short middle segment":     {func(t *testing.T, s *storetest.Store) { must(t, os.Truncate(seg(s, 2), 5000)) }, nil, "", func(s *storetest.Store) (string, []string) { return seg(s, 2), []string{"5000", "8192"} }},
		"an empty middle segment":    {func(t *testing.T, s *storetest.Store) { must(t, os.Truncate(seg(s, 2), 0)) }, nil, "", func(s *storetest.Store) (string, []string) { return seg(s, 2), []string{"0", "8192"} }},
		"a long middle segment":      {func(t *testing.T, s *storetest.Store) { must(t, os.Truncate(seg(s, 2), size+1)) }, nil, "", func(s *storetest.Store) (string, []string) { return seg(s, 2), []string{"8193", "8192"} }},
		"a long last segment":        {func(t *testing.T, s *storetest.Store) { must(t, os.Truncate(seg(s, 4), 2*size)) }, nil, "", func(s *storetest.Store) (string, []string) { return seg(s, 4), []string{"16384", "8192"} }},
		"a short first segment":      {func(t *testing.T, s *storetest.Store) { must(t, os.Truncate(seg(s, 0), 5000)) }, nil, "", func(s *storetest.Store) (string, []string) { return seg(s, 0), []string{"5000", "8192"} }},
		"a segment at an odd offset": {func(t *testing.T, s *storetest.Store) {
			must(t, os.WriteFile(log(s, layout.FileName(size+1)), make([]byte, size), 0o644))
		}, nil, "", func(s *storetest.Store) (string, []string) { return log(s, layout.FileName(size+1)), nil }},
		"lost+found": {func(t *testing.T, s *storetest.Store) { must(t, os.Mkdir(log(s, "lost+found"), 0o700)) }, nil, "lost+found", nil},
		"an editor's file": {func(t *testing.T, s *storetest.Store) {
			must(t, os.WriteFile(log(s, ".00000000000000000000.swp"), []byte("x"), 0o600))
		}, nil, ".00000000000000000000.swp", nil},
		"a backup of a segment":             {func(t *testing.T, s *storetest.Store) { copyFile(t, seg(s, 1), seg(s, 1)+".bak") }, nil, layout.FileName(size) + ".bak", nil},
		"a file with 19 digits":             {func(t *testing.T, s *storetest.Store) { copyFile(t, seg(s, 1), log(s, "0000000000000008192")) }, nil, "0000000000000008192", nil},
		"a number beyond int64":             {func(t *testing.T, s *storetest.Store) { copyFile(t, seg(s, 1), log(s, "99999999999999999999")) }, nil, "99999999999999999999", nil},
		"a directory with a segment's name": {func(t *testing.T, s *storetest.Store) { must(t, os.Mkdir(seg(s, 5), 0o755)) }, nil, layout.FileName(5 * size), nil},
		"a pipe with a segment's name":      {func(t *testing.T, s *storetest.Store) { must(t, unix.Mkfifo(seg(s, 5), 0o644)) }, nil, layout.FileName(5 * size), nil},
		"a link to nowhere":                 {func(t *testing.T, s *storetest.Store) { must(t, os.Symlink("/nowhere/at/all", seg(s, 5))) }, nil, layout.FileName(5 * size), nil},
		"a link to itself":                  {func(t *testing.T, s *storetest.Store) { must(t, os.Symlink(seg(s, 5), seg(s, 5))) }, nil, layout.FileName(5 * size), nil},
		"a link to a directory":             {func(t *testing.T, s *storetest.Store) { must(t, os.Symlink("/tmp", seg(s, 5))) }, nil, layout.FileName(5 * size), nil},
		"a segment on another disk by a link": {func(t *testing.T, s *storetest.Store) {
			elsewhere := filepath.Join(t.TempDir(), "segment")
			copyFile(t, seg(s, 2), elsewhere)
			must(t, os.Remove(seg(s, 2)))
			must(t, os.Symlink(elsewhere, seg(s, 2)))
		}, nil, "", nil},
	}
	for name, row := range rows {
		t.Run(name, func(t *testing.T) {
			s := fiveSegments(t)
			s.Close()
			row.corrupt(t, s)
			checkUnchanged(t, s.Dir(), func() {
				err := readAll(t, s.Dir(), warmlog.Options{})
				if row.fails != nil {
					path, words := row.fails(s)
					var d *message.CorruptionError
					if !errors.As(err, &d) || !errors.Is(err, layout.ErrFileSize) || d.File != path || !mentions([]string{err.Error()}, words...) {
						t.Errorf("open: %v, want %s and %v", err, path, words)
					}
					return
				}
				if err != nil {
					t.Errorf("open: %v", err)
				}
			})
			if row.fails != nil {
				return
			}
			store := storetest.Open(t, s.Dir(), warmlog.Options{})
			want := s.All
			if row.end != nil {
				end := row.end(s)
				want = slices.DeleteFunc(slices.Clone(want), func(r storetest.Record) bool { return r.Offset >= end })
			}
			storetest.Holds(t, store, want)
			for _, seg := range store.Segments() {
				if seg.Size == 0 {
					t.Errorf("an empty file is listed as a segment: %+v", seg)
				}
			}
			notes := 0
			for _, line := range store.Notes() {
				if row.note != "" && strings.Contains(line, row.note) {
					notes++
				}
			}
			if row.note != "" && notes != 1 {
				t.Errorf("%s is noted %d times in %q", row.note, notes, store.Notes())
			}
		})
	}
}

// Open refuses a segment or queue file size that differs from the files. Zero accepts any size.
func TestOpenChecksFileSizes(t *testing.T) {
	const size = 8 << 10
	s := fiveSegments(t)
	s.Close()
	for _, wrong := range []int64{size / 2, size * 2, size + 1, 1 << 30, 1} {
		_, err := warmlog.Open(s.Dir(), warmlog.Options{ReadOnly: true, SegmentSize: wrong})
		if !errors.Is(err, layout.ErrFileSize) || !mentions([]string{err.Error()}, s.Paths.CommitLog(), "8192", fmt.Sprint(wrong)) {
			t.Errorf("segments of %d bytes: %v", wrong, err)
		}
	}
	for _, right := range []int64{0, size} {
		storetest.Holds(t, storetest.Open(t, s.Dir(), warmlog.Options{SegmentSize: right}), s.All)
	}
	if _, err := warmlog.Open(s.Dir(), warmlog.Options{ReadOnly: true, SegmentSize: -size}); err == nil {
		t.Error("a negative size is accepted")
	}
	for _, wrong := range []int64{20 * 10, 20 * 40, 6000000} {
		_, err := warmlog.Open(s.Dir(), warmlog.Options{ReadOnly: true, QueueFileSize: wrong})
		if !errors.Is(err, layout.ErrFileSize) || !mentions([]string{err.Error()}, "400", fmt.Sprint(wrong)) {
			t.Errorf("queue files of %d bytes: %v", wrong, err)
		}
	}
	for _, right := range []int64{0, 20 * 20} {
		storetest.Holds(t, storetest.Open(t, s.Dir(), warmlog.Options{QueueFileSize: right}), s.All)
	}
	for _, wrong := range []int64{-20, 21} {
		if _, err := warmlog.Open(s.Dir(), warmlog.Options{ReadOnly: true, QueueFileSize: wrong}); err == nil {
			t.Errorf("queue files of %d bytes are accepted", wrong)
		}
	}
}

// Queue and index files can be rebuilt: whatever is wrong with them, the answers are right.
func TestUnexpectedQueueAndIndexFiles(t *testing.T) {
	long.Slow(t)
	queue := func(s *storetest.Store, n int64) string { path, _ := s.QueueFile("orders", 1, n*20); return path }
	rows := map[string]func(t *testing.T, s *storetest.Store){
		"an empty last queue file":          func(t *testing.T, s *storetest.Store) { must(t, os.Truncate(queue(s, lastFile(s)), 0)) },
		"one queue file too many and empty": func(t *testing.T, s *storetest.Store) { must(t, os.WriteFile(queue(s, lastFile(s)+1), nil, 0o644)) },
		"one queue file too many and zero": func(t *testing.T, s *storetest.Store) {
			must(t, os.WriteFile(queue(s, lastFile(s)+1), make([]byte, 400), 0o644))
		},
		"a short last queue file":     func(t *testing.T, s *storetest.Store) { must(t, os.Truncate(queue(s, lastFile(s)), 45)) },
		"a short middle queue file":   func(t *testing.T, s *storetest.Store) { must(t, os.Truncate(queue(s, 0), 399)) },
		"an empty middle queue file":  func(t *testing.T, s *storetest.Store) { must(t, os.Truncate(queue(s, 0), 0)) },
		"a long queue file":           func(t *testing.T, s *storetest.Store) { must(t, os.Truncate(queue(s, 0), 800)) },
		"a missing middle queue file": func(t *testing.T, s *storetest.Store) { must(t, os.Remove(queue(s, 0))) },
		"a queue file at an odd place": func(t *testing.T, s *storetest.Store) {
			must(t, os.WriteFile(filepath.Join(filepath.Dir(queue(s, 0)), layout.FileName(20)), make([]byte, 400), 0o644))
		},
		"a stray queue file far away": func(t *testing.T, s *storetest.Store) {
			must(t, os.WriteFile(filepath.Join(filepath.Dir(queue(s, 0)), layout.FileName(400<<40)), make([]byte, 400), 0o644))
		},
		"foreign files beside queues": func(t *testing.T, s *storetest.Store) {
			copyFile(t, queue(s, 0), queue(s, 0)+".bak")
			must(t, os.Mkdir(filepath.Join(filepath.Dir(queue(s, 0)), "lost+found"), 0o755))
		},
		"a file among the topics": func(t *testing.T, s *storetest.Store) {
			must(t, os.WriteFile(filepath.Join(s.Paths.ConsumeQueue(), "README"), nil, 0o644))
		},
		"a file among the queues": func(t *testing.T, s *storetest.Store) {
			must(t, os.WriteFile(filepath.Join(s.Paths.ConsumeQueue(), "orders", "7"), nil, 0o644))
		},
		"a queue that is no number": func(t *testing.T, s *storetest.Store) {
			must(t, os.Mkdir(filepath.Join(s.Paths.ConsumeQueue(), "orders", "01"), 0o755))
		},
		"a directory as a queue file": func(t *testing.T, s *storetest.Store) {
			must(t, os.Remove(queue(s, 0)))
			must(t, os.Mkdir(queue(s, 0), 0o755))
		},
		"a queue file by a link": func(t *testing.T, s *storetest.Store) {
			must(t, os.Rename(queue(s, 0), s.Dir()+"/elsewhere"))
			must(t, os.Symlink(s.Dir()+"/elsewhere", queue(s, 0)))
		},
		"a queue file by a link to nowhere": func(t *testing.T, s *storetest.Store) {
			must(t, os.Remove(queue(s, 0)))
			must(t, os.Symlink("/nowhere", queue(s, 0)))
		},
		"no queues at all":     func(t *testing.T, s *storetest.Store) { must(t, os.RemoveAll(s.Paths.ConsumeQueue())) },
		"an empty index file":  func(t *testing.T, s *storetest.Store) { must(t, os.Truncate(s.IndexFiles()[0], 0)) },
		"a short index file":   func(t *testing.T, s *storetest.Store) { must(t, os.Truncate(s.IndexFiles()[0], 41)) },
		"a long index file":    func(t *testing.T, s *storetest.Store) { must(t, os.Truncate(s.IndexFiles()[0], 5000)) },
		"a missing index file": func(t *testing.T, s *storetest.Store) { must(t, os.Remove(s.IndexFiles()[1])) },
		"foreign files beside the index": func(t *testing.T, s *storetest.Store) {
			copyFile(t, s.IndexFiles()[0], s.IndexFiles()[0]+".bak")
			must(t, os.Mkdir(filepath.Join(s.Paths.Index(), "20231114221320123"), 0o755))
		},
		"the same index file twice": func(t *testing.T, s *storetest.Store) {
			copyFile(t, s.IndexFiles()[0], filepath.Join(s.Paths.Index(), "20991114221320123"))
		},
		"an index file by a link": func(t *testing.T, s *storetest.Store) {
			must(t, os.Rename(s.IndexFiles()[0], s.Dir()+"/elsewhere"))
			must(t, os.Symlink(s.Dir()+"/elsewhere", s.IndexFiles()[0]))
		},
		"an index file by a link to nowhere": func(t *testing.T, s *storetest.Store) {
			must(t, os.Remove(s.IndexFiles()[0]))
			must(t, os.Symlink("/nowhere", s.IndexFiles()[0]))
		},
		"a pipe as an index file": func(t *testing.T, s *storetest.Store) {
			must(t, os.Remove(s.IndexFiles()[0]))
			must(t, unix.Mkfifo(s.IndexFiles()[0], 0o644))
		},
		"no index at all":    func(t *testing.T, s *storetest.Store) { must(t, os.RemoveAll(s.Paths.Index())) },
		"no checkpoint":      func(t *testing.T, s *storetest.Store) { must(t, os.Remove(s.Paths.Checkpoint())) },
		"a short checkpoint": func(t *testing.T, s *storetest.Store) { must(t, os.Truncate(s.Paths.Checkpoint(), 7)) },
		"a checkpoint of noise": func(t *testing.T, s *storetest.Store) {
			must(t, os.WriteFile(s.Paths.Checkpoint(), storetest.Body("x", 0, 0, 4096), 0o644))
		},
		"tables of noise": func(t *testing.T, s *storetest.Store) {
			must(t, os.Mkdir(s.Paths.Config(), 0o755))
			for _, name := range []string{"topics.json", "consumerOffset.json", "subscriptionGroup.json"} {
				must(t, os.WriteFile(filepath.Join(s.Paths.Config(), name), storetest.Body(name, 0, 0, 500), 0o644))
			}
		},
	}
	storetest.Each(t, modes, func(t *testing.T, leave func(*storetest.Store)) {
		for name, corrupt := range rows {
			t.Run(name, func(t *testing.T) {
				s := fiveSegments(t)
				leave(s)
				corrupt(t, s)
				checkUnchanged(t, s.Dir(), func() { must(t, readAll(t, s.Dir(), warmlog.Options{})) })
				store := storetest.Open(t, s.Dir(), warmlog.Options{})
				storetest.Holds(t, store, s.All)
				for n := range 21 {
					var want []int64
					for i, r := range s.All {
						if i%20 == n {
							want = append(want, r.Offset)
						}
					}
					got, err := store.FindByKey(context.Background(), warmlog.KeyQuery{Topic: "orders", Key: fmt.Sprintf("k%d", n)})
					must(t, err)
					if fmt.Sprint(got.Offsets) != fmt.Sprint(want) || got.More {
						t.Errorf("k%d: %v, want %v, more %v", n, got.Offsets, want, got.More)
					}
				}
			})
		}
	})
}

// lastFile returns the number of the last file of queue 1.
func lastFile(s *storetest.Store) int64 { return int64(len(s.Of("orders", 1))-1) / 20 }

func copyFile(t testing.TB, from, to string) {
	t.Helper()
	b, err := os.ReadFile(from)
	must(t, err)
	must(t, os.WriteFile(to, b, 0o644))
}

// A store can have any directory name.
func TestStoreDirectoryNames(t *testing.T) {
	s := fiveSegments(t)
	s.Close()
	for _, name := range []string{"a b", "Größe", "100%", "-x", ".hidden", "a,b", "a\nb"} {
		dir := filepath.Join(t.TempDir(), name)
		must(t, os.CopyFS(dir, os.DirFS(s.Dir())))
		store, err := warmlog.Open(dir, warmlog.Options{ReadOnly: true})
		if err != nil {
			t.Errorf("%q: %v", name, err)
			continue
		}
		storetest.Holds(t, store, s.All)
		store.Close()
	}
}

// Open refuses a path that cannot be a store, and creates nothing.
func TestOpenWithoutStore(t *testing.T) {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "file"), nil, 0o644))
	for _, name := range []string{"none", "file"} {
		if _, err := warmlog.Open(filepath.Join(dir, name), warmlog.Options{ReadOnly: true}); err == nil || !strings.Contains(err.Error(), filepath.Join(dir, name)) {
			t.Errorf("%s: %v", name, err)
		}
	}
	checkUnchanged(t, dir, func() { must(t, readAll(t, dir, warmlog.Options{})) }) // an empty store
}
