package metrics_test

import (
	"context"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/backlog"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/metrics"
)

func TestSlowedBacklogIsShown(t *testing.T) {
	long.Slow(t)
	l := backlog.Write(t, backlog.Shape{Queues: 1, Body: 4096}, 12<<20)
	l.Evict(t)
	s, err := warmlog.Open(l.Dir, warmlog.Options{Durability: warmlog.Flushed})
	storetest.Must(t, err)
	defer s.Close()
	l.Evict(t)
	h, block := metrics.Handler(s), make([]byte, 4<<20)
	_, err = parts.Of(s).ReadRaw(0, block)
	storetest.Must(t, err)
	expect(t, h, map[string]float64{"backlog_slowed ": 0, "backlog_slowed_seconds_total": 0})

	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() {
		for ctx.Err() == nil {
			_, err := s.Append(t.Context(), storetest.Message("orders", 0, 0, 10))
			if err == nil {
				_, err = parts.Of(s).ReadRaw(0, block)
			}
			if err != nil {
				t.Error(err)
				return
			}
		}
	})
	waitfor.Equal(t, "the gauge", 1, func() float64 {
		slowed, _ := total(t, h, "backlog_slowed ")
		return slowed
	})
	if seconds, _ := total(t, h, "backlog_slowed_seconds_total"); seconds <= 0 {
		t.Errorf("slowed for %v seconds", seconds)
	}
	t.Run("page", func(t *testing.T) {
		server := httptest.NewServer(h)
		t.Cleanup(server.Close)
		b := browse(t, server.URL)
		waitfor.State(t, "the note", func() (string, bool) { return b.shows(`id="cold-note"[^<]*slowed`) })
	})
}
