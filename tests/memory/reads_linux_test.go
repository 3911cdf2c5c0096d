package memory_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/offline"
	"github.com/warmlog/warmlog/pagecache"
)

// A slave that copies the whole log leaves the page cache as it was.
func TestReplicationLeavesPageCacheAlone(t *testing.T) { storetest.Retry(t, copyColdLog) }

func copyColdLog(t *testing.T) error {
	dir := coldStore(t, 4000)
	s := open(t, dir, warmlog.Options{})
	eachFile(t, dir, func(f *os.File, _ int64) { must(t, pagecache.Evict(f)) }, segments, queueFiles)
	names, err := filepath.Glob(filepath.Join(dir, segments))
	must(t, err)
	if len(names) < 4 {
		t.Fatal(names)
	}
	tail, err := os.Open(names[len(names)-2])
	must(t, err)
	defer tail.Close()
	_, err = tail.ReadAt(make([]byte, 300<<10), 100<<10)
	must(t, err)
	before := residentRuns(t, dir, segments, queueFiles)

	var all []byte
	reads := 0
	for buf := pagecache.Aligned(256 << 10); ; reads++ {
		n, err := parts.Of(s).ReadRaw(int64(len(all)), buf)
		must(t, err)
		if n == 0 {
			break
		}
		all = append(all, buf[:n]...)
	}
	if end := s.Stats().Written; int64(len(all)) != end || int64(reads) > end/(256<<10)+int64(len(names))+1 {
		t.Errorf("%d of %d bytes in %d reads", len(all), end, reads)
	}
	if now := residentRuns(t, dir, segments, queueFiles); !slices.EqualFunc(now, before, slices.Equal) {
		return fmt.Errorf("resident are %v, were %v", now, before)
	}
	for i, name := range names {
		file, err := os.ReadFile(name)
		must(t, err)
		if from := i << 20; from < len(all) && !bytes.HasPrefix(file, all[from:min(len(all), from+1<<20)]) {
			t.Errorf("%s differs", name)
		}
	}
	return nil
}

// Searches by time and by key leave no pages of log, queue and index resident.
func TestSearchesLeaveNothingResident(t *testing.T) {
	const messages = 3000
	st := storetest.New(t, t.TempDir(), storetest.Options{SegmentSize: 1 << 20, IndexEntries: 2000})
	var times []int64
	for i := range messages {
		m := st.Message("t", 0, 1000)
		m.Keys = fmt.Sprint("k", i%1000)
		times = append(times, st.Put(m).Time)
	}
	st.Flush()
	dir := st.Dir()
	s := open(t, dir, warmlog.Options{ReadOnly: true})
	if _, err := s.OffsetByTime(context.Background(), "t", 0, 0, consumequeue.Lower); err != nil { // finds the queue's bounds
		t.Fatal(err)
	}
	evict(t, dir)
	for i := 0; i < messages; i += 97 {
		off, err := s.OffsetByTime(context.Background(), "t", 0, times[i], consumequeue.Upper)
		if err != nil || times[off] != times[i] {
			t.Fatalf("time of message %d: %d, %v", i, off, err)
		}
		found, err := s.FindByKey(context.Background(), warmlog.KeyQuery{Topic: "t", Key: fmt.Sprint("k", i%1000)})
		if err != nil || len(found.Offsets) != messages/1000 {
			t.Fatalf("key of message %d: %+v, %v", i, found, err)
		}
	}
	// A read-only store reads the end of the last segment again and again, to follow the log.
	runs := residentRuns(t, dir, segments)
	if slices.ContainsFunc(runs[:len(runs)-1], func(r [][2]int64) bool { return len(r) > 0 }) {
		t.Errorf("resident parts of the segments: %v", runs)
	}
	if n := residentBytes(t, dir, queueFiles, indexFiles); n > 0 {
		t.Errorf("%d bytes of queues and index are resident", n)
	}
}

// Comparing two stores makes at most those pages resident that the kernel reads ahead at the beginning of a file.
func TestDiffLeavesLittleResident(t *testing.T) {
	one := coldStore(t, 10_000)
	other := filepath.Join(t.TempDir(), "other")
	must(t, os.CopyFS(other, os.DirFS(one)))
	evict(t, one)
	evict(t, other)
	d, err := offline.Diff(context.Background(), one, other, nil)
	must(t, err)
	if d.Relation != offline.Identical || d.To < 10_000_000 {
		t.Fatalf("%+v", d)
	}
	for _, dir := range []string{one, other} {
		if n := residentBytes(t, dir, segments); n > d.To/4 {
			t.Errorf("%d of %d bytes are resident", n, d.To)
		}
	}
}
