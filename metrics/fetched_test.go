package metrics_test

import (
	"net/http/httptest"
	"testing"

	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/schedule"
)

func TestFetchedBacklogOfAWorkQueueIsShown(t *testing.T) {
	t.Parallel()
	master := openMember(t, t.TempDir(), "m", nil)
	openMember(t, t.TempDir(), "s", master)
	master.fill(3000)
	expect(t, master.page, map[string]float64{"fetched_bytes_total": 0, "fetch_failures_total": 0})
	scheduler, err := schedule.Open(master.Store(), schedule.Options{})
	storetest.Must(t, err)
	workers, err := group.Open(scheduler, "workers", group.Options{Topics: []string{"orders"}})
	storetest.Must(t, err)
	var batch group.Batch
	defer batch.Release()
	readBacklog := func() {
		storetest.Must(t, workers.Seek(t.Context(), "orders", 0, group.First))
		for range 100 {
			storetest.Must(t, workers.Pull(t.Context(), 32, &batch))
		}
	}
	waitfor.True(t, "fetched bytes in the metrics", func() bool {
		readBacklog()
		fetched, _ := total(t, master.page, "fetched_bytes_total")
		return fetched > 0
	})
	master.routes("workers", "[{m fetched}]")
	t.Run("page", func(t *testing.T) {
		server := httptest.NewServer(master.page)
		t.Cleanup(server.Close)
		b := browse(t, server.URL)
		waitfor.State(t, "the note and the route", func() (string, bool) {
			readBacklog()
			return b.shows(`(?s)id="cold-note"[^<]*/s fetched from slaves.*fetches its backlog from a slave`)
		})
	})
}
