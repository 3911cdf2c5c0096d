package main

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/tempdir"
	"github.com/warmlog/warmlog/message"
)

// A sparse store has sparse queue and index files, and a last segment that is mostly a hole.
const (
	sparseQueues   = 4
	sparseMessages = 640
	sparseBody     = 16 << 10
	sparseLog      = sparseMessages * sparseBody
	sparseSegment  = 8 << 20
	sparseIndex    = 20_000_000
)

func sparseMessage(i int) *message.Message {
	m := storetest.Message("t", int32(i%sparseQueues), int64(i/sparseQueues), sparseBody)
	m.Keys = fmt.Sprint("k", i)
	return m
}

func closedSparseStore(t *testing.T) string {
	s, err := warmlog.Open(tempdir.OnDisk(t), warmlog.Options{SegmentSize: sparseSegment, IndexEntries: sparseIndex})
	storetest.Must(t, err)
	for i := range sparseMessages {
		_, err := s.Append(t.Context(), sparseMessage(i))
		storetest.Must(t, err)
	}
	storetest.Must(t, s.Close())
	return s.Dir()
}

// A lower bound of the time holds on any machine.
func TestRateLimitsVerifyAndBackup(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	const rate = 10 << 20
	dir, to := closedSparseStore(t), filepath.Join(tempdir.OnDisk(t), "copy")
	for _, row := range []struct {
		args  []string
		bytes time.Duration
	}{
		{[]string{"verify", dir}, sparseLog},
		{[]string{"backup", dir, to}, 2 * (sparseLog - sparseSegment)}, // the full segment is a hard link
	} {
		storetest.EvictStore(t, dir)
		began := time.Now()
		good(t, append(row.args, "--rate", "10MiB/s")...)
		if took, least := time.Since(began), row.bytes*time.Second/rate; took < least {
			t.Errorf("%s took %v, want at least %v", row.args[0], took, least)
		}
	}
}
