package metrics_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/metrics"
	"github.com/warmlog/warmlog/progress"
)

var _ metrics.Lagger = (*group.Group)(nil)

func get(h http.Handler, path string) (int, string) {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
	return w.Code, w.Body.String()
}

// total returns the sum of the series that begin with a text, and their number.
func total(t testing.TB, h http.Handler, prefix string) (sum float64, series int) {
	t.Helper()
	code, text := get(h, "/metrics")
	if code != http.StatusOK {
		t.Fatal(code, text)
	}
	for line := range strings.SplitSeq(text, "\n") {
		if strings.HasPrefix(line, "warmlog_"+prefix) {
			v, err := strconv.ParseFloat(line[strings.LastIndex(line, " ")+1:], 64)
			storetest.Must(t, err)
			sum, series = sum+v, series+1
		}
	}
	return sum, series
}

func expect(t *testing.T, h http.Handler, want map[string]float64) {
	t.Helper()
	for prefix, v := range want {
		if got, n := total(t, h, prefix); got != v || n == 0 {
			t.Errorf("%s is %v in %d series, want %v", prefix, got, n, v)
		}
	}
}

func lagging(lags ...progress.Lag) metrics.LagFunc {
	return func(context.Context) ([]progress.Lag, error) { return lags, nil }
}

func pull(t *testing.T, s *warmlog.Store, offset int64) {
	var b getmessage.Batch
	defer b.Release()
	if err := s.Get(t.Context(), &getmessage.Request{Topic: "orders", Offset: offset, MaxMessages: 1}, &b); err != nil {
		t.Error(err)
	}
}

func TestCountersAreExact(t *testing.T) {
	s := storetest.Create(t, t.TempDir(), warmlog.Options{Durability: warmlog.Flushed})
	h, registry := metrics.Handler(s), prometheus.NewPedanticRegistry()
	registry.MustRegister(metrics.Collector(s))
	storetest.Append(t, s, "orders", 0, 0, 10)
	var consumers sync.WaitGroup
	for range 4 {
		consumers.Go(func() {
			for offset := range int64(11) {
				pull(t, s, offset)
			}
		})
	}
	_, err := registry.Gather()
	consumers.Wait()
	storetest.Must(t, err)
	size := float64(s.Stats().Written)
	expect(t, h, map[string]float64{"healthy": 1, "stored_messages_total": 10, "pulls_total": 44, `pulls_total{residency="empty"}`: 4,
		"pulled_messages_total": 40, "pulled_bytes_total": 4 * size, `log_offset_bytes{position="durable"}`: size})
	if syncs, _ := total(t, h, "sync_duration_seconds_count"); syncs < 10 {
		t.Errorf("%v syncs for 10 flushed appends", syncs)
	}
}

func TestEvictedLogIsShownCold(t *testing.T) {
	dir := t.TempDir()
	s := storetest.Create(t, dir, warmlog.Options{})
	end := storetest.Append(t, s, "orders", 0, 0, 2000)
	storetest.Must(t, s.Close())
	s = storetest.Create(t, dir, warmlog.Options{})
	segments := s.Segments()
	f, err := os.Open(segments[1].File)
	storetest.Must(t, err)
	defer f.Close()
	offset, err := parts.Of(s).QueueOffset(t.Context(), "orders", 0, segments[1].From)
	storetest.Must(t, err)
	storetest.Evict(t, f)
	h := metrics.Handler(s, lagging(progress.Lag{Topic: "orders", Group: "late", Offset: offset, End: end}))
	var status struct {
		Max       int64
		Map       []int
		Consumers []struct{ Position int64 }
	}
	look := func() {
		_, text := get(h, "/status.json")
		storetest.Must(t, json.Unmarshal([]byte(text), &status))
	}
	look()
	if cell := segments[1].From*int64(len(status.Map))/status.Max + 1; status.Map[cell] != 0 || status.Consumers[0].Position != segments[1].From {
		t.Errorf("cell %d of %+v", cell, status)
	}
	pull(t, s, offset+100)
	expect(t, h, map[string]float64{`pulls_total{residency="cold"}`: 1, `pulls_total{residency="resident"}`: 0})
	pulled, _ := total(t, h, `pulled_bytes_total{residency="cold"}`)
	cold := s.Stats().Cold
	expect(t, h, map[string]float64{
		"cold_delivered_bytes_total": pulled,
		"cold_read_bytes_total":      float64(cold.ReadBytes),
		"read_ahead_budget_bytes":    float64(cold.Budget),
	})
	if reads, _ := total(t, h, "cold_read_duration_seconds_count"); reads == 0 {
		t.Error("no cold read was counted")
	}
	storetest.Await(t, "a resident part", func() bool {
		_, err := os.ReadFile(f.Name())
		storetest.Must(t, err)
		look()
		return slices.Contains(status.Map, 100)
	})
}

// manyLags has two queues for each group. Group i is i messages behind in each.
func manyLags(groups int) (lags []progress.Lag) {
	for i := range 2 * groups {
		lags = append(lags, progress.Lag{Topic: "orders\xff", Group: fmt.Sprint("g", i/2), QueueID: int32(i % 2), End: int64(i / 2)})
	}
	return lags
}

func TestLagSeriesAreBounded(t *testing.T) {
	failing := metrics.LagFunc(func(context.Context) ([]progress.Lag, error) { return nil, errors.New("closed") })
	h := metrics.Handler(storetest.Create(t, t.TempDir(), warmlog.Options{}), failing, lagging(manyLags(1500)...))
	if sum, series := total(t, h, "consumer_lag_messages"); sum != 1500*1499 || series != 1001 {
		t.Errorf("%v messages in %d series", sum, series)
	}
	expect(t, h, map[string]float64{"consumer_lag_complete": 0, `consumer_lag_messages{group="(others)"`: 500 * 499})
}

func TestHealthFailsWhileAppendsAreRefused(t *testing.T) {
	s := storetest.Create(t, t.TempDir(), warmlog.Options{Retention: warmlog.Retention{RefuseAbove: 1}})
	storetest.Await(t, "the disk limit", func() bool { return s.Health() != nil })
	h := metrics.Handler(s)
	if code, text := get(h, "/healthz"); code != http.StatusServiceUnavailable || !strings.Contains(text, warmlog.DiskFull) {
		t.Error(code, text)
	}
	expect(t, h, map[string]float64{"healthy": 0, `condition{name="disk-full"}`: 1})
}

func TestCloseDuringRequests(t *testing.T) {
	dir := t.TempDir()
	writer := storetest.Create(t, dir, warmlog.Options{})
	storetest.Append(t, writer, "orders", 0, 0, 10)
	for _, s := range []*warmlog.Store{storetest.Create(t, dir, warmlog.Options{ReadOnly: true}), writer} {
		h := metrics.Handler(s, lagging(progress.Lag{Topic: "orders", End: 10}))
		var clients sync.WaitGroup
		for _, path := range []string{"/metrics", "/status.json", "/healthz"} {
			if code, text := get(h, path); code != http.StatusOK {
				t.Error(path, code, text)
			}
			clients.Go(func() {
				for range 10 {
					get(h, path)
				}
			})
		}
		storetest.Must(t, s.Close())
		clients.Wait()
		if code, _ := get(h, "/healthz"); code != http.StatusServiceUnavailable {
			t.Error("a closed store has status", code)
		}
		expect(t, h, map[string]float64{"healthy": 0})
	}
}

// BenchmarkRequest answers for 100,000 lags.
func BenchmarkRequest(b *testing.B) {
	s := storetest.Create(b, b.TempDir(), warmlog.Options{})
	storetest.Append(b, s, "orders", 0, 0, 100)
	h := metrics.Handler(s, lagging(manyLags(50000)...))
	for _, path := range []string{"metrics", "status.json"} {
		b.Run(path, func(b *testing.B) {
			for b.Loop() {
				get(h, "/"+path)
			}
		})
	}
}

// BenchmarkHotPull shows what counting adds to a pull of 32 messages.
func BenchmarkHotPull(b *testing.B) {
	for _, counted := range []bool{false, true} {
		b.Run(fmt.Sprint("counted=", counted), func(b *testing.B) {
			s := storetest.Create(b, b.TempDir(), warmlog.Options{})
			storetest.Append(b, s, "orders", 0, 0, 100)
			if counted {
				metrics.Collector(s)
			}
			var batch getmessage.Batch
			ctx, req := b.Context(), &getmessage.Request{Topic: "orders", MaxMessages: 32}
			for b.Loop() {
				if err := s.Get(ctx, req, &batch); err != nil {
					b.Fatal(err)
				}
				batch.Release()
			}
		})
	}
}

func TestAgeFollowsTheClockOfTheStore(t *testing.T) {
	s := storetest.Create(t, t.TempDir(), warmlog.Options{Clock: func() time.Time { return time.Unix(1_000_000_000, 0) }})
	storetest.Append(t, s, "orders", 0, 0, 1)
	if _, text := get(metrics.Handler(s, lagging(progress.Lag{Topic: "orders", End: 1})), "/status.json"); !strings.Contains(text, `"Position":0,"Age":0}`) {
		t.Error(text)
	}
}
