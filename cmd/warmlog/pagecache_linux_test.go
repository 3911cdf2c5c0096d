package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/tempdir"
	"github.com/warmlog/warmlog/message"
)

// killedSparseStore has been left by RocketMQ, so Open reads all of its log, and a backup builds its index again.
func killedSparseStore(t *testing.T) string {
	s := storetest.New(t, tempdir.OnDisk(t), storetest.Options{SegmentSize: sparseSegment, Premake: true})
	index, err := keyindex.OpenWriter(s.Paths.Index(), 0, keyindex.WriterOptions{})
	storetest.Must(t, err)
	for i := range sparseMessages {
		m := sparseMessage(i)
		r := s.Put(m)
		v, err := message.Decode(s.Encode(m, r.QueueOffset, r.Offset, r.Time))
		storetest.Must(t, err)
		storetest.Must(t, index.Add(&v))
	}
	storetest.Must(t, index.Close())
	s.Kill()
	return s.Dir()
}

// Each tool leaves the page cache as it was, holds little in it meanwhile, and reads no holes.
func TestToolsLeavePageCacheAlone(t *testing.T) {
	long.Slow(t)
	stores := map[string]func(*testing.T) string{"closed": closedSparseStore, "killed": killedSparseStore}
	for name, create := range stores { // not in parallel: the reads of the whole process are counted
		t.Run(name, func(t *testing.T) { checkTools(t, create(t)) })
	}
}

func checkTools(t *testing.T, dir string) {
	twin := filepath.Join(tempdir.OnDisk(t), "twin")
	good(t, "backup", dir, twin)
	storetest.EvictStore(t, dir)
	opening := storetest.Cost(t, func() { good(t, "get", dir, "--topic", "none", "--offset", "0") }).Bytes
	if opening > sparseLog*5/4 {
		t.Errorf("Open reads %d bytes", opening)
	}
	for line, passes := range map[string]int64{ // over the log, after Open
		"verify DIR":                  1,
		"repair DIR --dry-run":        1,
		"inspect DIR":                 1, // the read-ahead of its queues
		"residency DIR":               0,
		"cat DIR --log":               1,
		"cat DIR --topic t --queue 1": 1,
		"get DIR --topic t --offset 7 --max 4 --records": 0,
		"find DIR --topic t --key k100":                  1,
		"find DIR --topic t --key none":                  1,
		"find DIR --topic t --time 2001-01-01":           0,
		"diff DIR TWIN":                                  3,
		"backup DIR COPY":                                6,
	} {
		t.Run(line, func(t *testing.T) {
			storetest.Retry(t, func(t *testing.T) error {
				maxRead := opening + passes*sparseLog*11/10 + 1<<20
				return checkPageCache(t, strings.Replace(line, "TWIN", twin, 1), dir, maxRead)
			})
		})
	}
}

// checkPageCache runs a command line on an evicted store, and again when some of its pages are resident. The second
// backup compares its copy with the first.
func checkPageCache(t *testing.T, line, dir string, maxRead int64) error {
	to := filepath.Join(tempdir.OnDisk(t), "copy")
	args := strings.Fields(strings.NewReplacer("DIR", dir, "COPY", to).Replace(line))
	storetest.EvictStore(t, dir)
	for range 2 {
		before := storetest.ResidencyOf(t, dir)
		var read int64
		peak := storetest.PeakResidency(t, []string{dir, to, to + ".partial/*"}, func() {
			read = storetest.Cost(t, func() { good(t, args...) }).Bytes
		})
		if read > maxRead {
			t.Errorf("%d bytes were read, want at most %d", read, maxRead)
		}
		if added := peak - before.Bytes(); added > sparseLog/2 {
			return fmt.Errorf("%d more bytes were resident during the run", added)
		}
		if err := storetest.ResidencyOf(t, dir).Compare(before); err != nil {
			return err
		}
		copied := storetest.ResidencyOf(t, to)
		delete(copied, filepath.Join(layout.Store(to).CommitLog(), layout.FileName(0))) // a hard link
		if err := copied.Compare(nil); err != nil {
			return err
		}
		storetest.LoadEvery(t, dir, 1<<20, sparseSegment)
	}
	return nil
}
