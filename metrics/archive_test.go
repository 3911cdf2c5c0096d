package metrics_test

import (
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/archive"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/buckettest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/metrics"
	"github.com/warmlog/warmlog/node"
)

func TestStateAndLagOfTheArchiveAreShown(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	bucket := filepath.Join(t.TempDir(), "bucket")
	storetest.Must(t, os.Mkdir(bucket, 0o755))
	s := storetest.Create(t, t.TempDir(), warmlog.Options{
		Archive: warmlog.Archive{Bucket: archive.Dir(bucket), MaxDelay: time.Second},
	})
	h := metrics.Handler(s)
	storetest.Append(t, s, "orders", 0, 0, 1)
	waitfor.Call(t, "the upload", s.FlushArchive)
	expect(t, h, map[string]float64{
		"archive_objects": 1, "archive_size_bytes": float64(s.Stats().Archive.Bytes), "archive_lag_seconds": 0,
		"archive_lost_bytes": 0, "archive_failures_total": 0, "healthy": 1,
	})

	storetest.Must(t, os.Rename(bucket, bucket+".away"))
	storetest.Append(t, s, "orders", 0, 1, 500)
	for _, name := range []string{
		"archive_lag_bytes", "archive_lag_seconds", "archive_failures_total", `condition{name="archive-failed"}`,
	} {
		waitfor.True(t, name, func() bool {
			value, _ := total(t, h, name)
			return value > 0
		})
	}
	expect(t, h, map[string]float64{"healthy": 0})
	t.Run("page", func(t *testing.T) {
		server := httptest.NewServer(h)
		t.Cleanup(server.Close)
		b := browse(t, server.URL)
		waitfor.State(t, "the archive", func() (string, bool) {
			return b.shows(`(?s)id="archive" class="all">.*/bucket<.*>fails<.*lag [\d.]+ KiB; the oldest.*objects: 1 `)
		})
	})
}

// A stopped group has its offset in the archive, and the page shows the age of that message.
func TestMonitoringDownloadsNothingTwice(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		const groups, segment = 5, 64 << 10
		bucket := buckettest.New(t)
		o := warmlog.Options{SegmentSize: segment, NoIndex: true, Archive: warmlog.Archive{Bucket: bucket}}
		o.Retention.MaxBytes = segment
		n, err := node.Open(t.Context(), t.TempDir(), node.Options{Store: o})
		storetest.Must(t, err)
		defer n.Close()
		storetest.Append(t, n.Store(), "orders", 0, 0, 2000)
		for i := range int64(groups) {
			storetest.Must(t, n.Commit("orders", fmt.Sprint("stopped", i), 0, 100*i))
		}
		waitfor.Call(t, "the upload", n.Store().FlushArchive)
		_, err = n.Store().Retain(t.Context())
		storetest.Must(t, err)
		h := metrics.Handler(n.Store(), n)
		look := func() (downloaded int64, page string) {
			time.Sleep(time.Minute) // the caches of readers are empty by then
			before, answer := n.Store().Stats().Archive.DownloadedBytes, httptest.NewRecorder()
			h.ServeHTTP(answer, httptest.NewRequest("GET", "/status.json", nil))
			synctest.Wait()
			return n.Store().Stats().Archive.DownloadedBytes - before, answer.Body.String()
		}
		if first, _ := look(); first == 0 {
			t.Fatal("no group is in the archive")
		}
		if again, page := look(); again > 0 || strings.Count(page, `"Age":120`) != groups {
			t.Errorf("the second look downloads %d bytes: %s", again, page)
		}
	})
}

func TestStoreWithoutArchiveHasNoneOfItsMetrics(t *testing.T) {
	h := metrics.Handler(storetest.Create(t, t.TempDir(), warmlog.Options{}))
	if _, n := total(t, h, "archive"); n != 0 {
		t.Errorf("%d series", n)
	}
}
