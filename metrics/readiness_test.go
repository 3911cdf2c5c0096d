package metrics_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/metrics"
	"github.com/warmlog/warmlog/replication"
)

func awaitReadiness(t *testing.T, h http.Handler, code int, reason string) {
	t.Helper()
	waitfor.State(t, "the readiness "+reason, func() (string, bool) {
		got, text := get(h, "/readyz")
		return text, got == code && strings.Contains(text, reason)
	})
}

func TestSlaveWithoutAMasterIsHealthyButNotReady(t *testing.T) {
	master, _ := replicate(t, replication.Options{Name: "a"})
	_, h := replicate(t, replication.Options{Name: "b", Master: replication.At(master.Address().String())})
	awaitReadiness(t, h, http.StatusOK, "ok")
	storetest.Must(t, master.Close())
	awaitReadiness(t, h, http.StatusServiceUnavailable, "follows no master")
	awaitHealth(t, h, http.StatusOK, "ok")
}

func TestReadinessFollowsTheStore(t *testing.T) {
	s := storetest.Create(t, t.TempDir(), warmlog.Options{Role: getmessage.Slave})
	alone := metrics.Handler(s)
	awaitReadiness(t, alone, http.StatusServiceUnavailable, "pass it to metrics.Handler")
	n, err := replication.Start(s, replication.Options{})
	storetest.Must(t, err)
	t.Cleanup(func() { _ = n.Close() })
	for _, h := range []http.Handler{alone, metrics.Handler(s, metrics.Replication(n))} {
		awaitReadiness(t, h, http.StatusOK, "ok")
		parts.Of(s).Health.Update(health.NoSpace, s.Dir(), warmlog.ErrNoSpace)
		awaitReadiness(t, h, http.StatusServiceUnavailable, warmlog.ErrNoSpace.Error())
		parts.Of(s).Health.Update(health.NoSpace, s.Dir(), nil)
	}
	storetest.Must(t, n.Close())
	storetest.Must(t, s.Close())
	awaitReadiness(t, alone, http.StatusServiceUnavailable, warmlog.ErrClosed.Error())
}
