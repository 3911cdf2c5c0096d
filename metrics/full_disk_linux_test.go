package metrics_test

import (
	"errors"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/metrics"
	"github.com/warmlog/warmlog/node"
)

// wantRefusal checks that /healthz reports a full disk before an append is tried, and that the append then fails.
func wantRefusal(t *testing.T, h http.Handler, s *warmlog.Store) {
	t.Helper()
	if code, text := get(h, "/healthz"); code != http.StatusServiceUnavailable || !strings.Contains(text, "no space") {
		t.Errorf("/healthz has status %d: %s", code, text)
	}
	if _, err := s.Append(t.Context(), storetest.Message("orders", 0, 0, 4096)); !errors.Is(err, warmlog.ErrNoSpace) {
		t.Errorf("an append returns %v", err)
	}
}

func TestHealthKnowsAFullDiskRightAfterOpen(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	disk := disktest.Tmpfs.New(t, 16)
	dir := filepath.Join(disk, "store")
	s := storetest.Create(t, dir, warmlog.Options{})
	storetest.Append(t, s, "orders", 0, 0, 100)
	filler := storetest.FillDisk(t, s, disk)
	for range 3 { // a restart frees the space that the store has allocated in advance
		for err := error(nil); !errors.Is(err, warmlog.ErrNoSpace); {
			_, err = s.Append(t.Context(), storetest.Message("orders", 0, 0, 200))
		}
		storetest.Must(t, s.Close())
		disktest.Fill(t, disk)
		s = storetest.Create(t, dir, warmlog.Options{})
	}
	h := metrics.Handler(s)
	wantRefusal(t, h, s)
	disktest.Free(t, filler)
	awaitHealth(t, h, http.StatusOK, "ok")
}

// The disk still has space, but the node keeps that for its consumers.
func TestHealthKnowsThatProducersHaveNoRoom(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	disk := disktest.Tmpfs.New(t, 16)
	open := func() (*node.Node, http.Handler) {
		o := node.Options{Store: storetest.ManualRetention(warmlog.Options{SegmentSize: 1 << 16, QueueFileSize: 2000})}
		o.ClientAddress, o.Replication.Listen = "a", testport.Address(t)
		n, err := node.Open(t.Context(), filepath.Join(disk, "store"), o)
		storetest.Must(t, err)
		t.Cleanup(func() { _ = n.Close() })
		storetest.Must(t, n.Ready(t.Context()))
		return n, metrics.Handler(n.Store(), n)
	}
	n, h := open()
	storetest.Append(t, n.Store(), "orders", 0, 0, 2000)
	storetest.Must(t, n.Store().Checkpoint(t.Context()))
	filler, err := fsutil.CreateScratch(disk)
	storetest.Must(t, err)
	storetest.Must(t, fsutil.Allocate(filler, 0, fsutil.Free(disk)-256<<10))
	awaitHealth(t, h, http.StatusServiceUnavailable, "kept for consumers")
	wantRefusal(t, h, n.Store())

	storetest.Must(t, n.Close())
	n, h = open()
	if s := n.Status().Replication; !strings.Contains(s.Refusal, "kept for consumers") {
		t.Errorf("the status is %+v", s)
	}
	wantRefusal(t, h, n.Store())
	storetest.Must(t, filler.Close())
	awaitHealth(t, h, http.StatusOK, "ok")
}
