package metrics_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/metrics"
	"github.com/warmlog/warmlog/replication"
)

// replicate starts a node, and returns the handler of its store, too.
func replicate(t *testing.T, o replication.Options) (*replication.Node, http.Handler) {
	s := storetest.Create(t, t.TempDir(), warmlog.Options{Role: getmessage.Slave})
	o.Listen = testport.Address(t)
	node, err := replication.Start(s, o)
	storetest.Must(t, err)
	t.Cleanup(func() { _ = node.Close() })
	return node, metrics.Handler(s, metrics.Replication(node))
}

func awaitHealth(t *testing.T, h http.Handler, code int, reason string) {
	t.Helper()
	waitfor.State(t, "the health "+reason, func() (string, bool) {
		got, text := get(h, "/healthz")
		return text, got == code && strings.Contains(text, reason)
	})
}

func TestHealthFollowsTheInSyncSet(t *testing.T) {
	master, h := replicate(t, replication.Options{Name: "a", Acks: 1})
	refuses := func() {
		t.Helper()
		awaitHealth(t, h, http.StatusServiceUnavailable, "too few slaves")
		expect(t, h, map[string]float64{
			"healthy": 0, "replication_accepts": 0, "replication_in_sync_nodes": 1, "replication_in_sync{": 1,
		})
		if _, text := get(h, "/status.json"); !strings.Contains(text, `"Problems":["replication: too few slaves`) {
			t.Errorf("the page gets %s", text)
		}
	}
	refuses()

	slave, ofSlave := replicate(t, replication.Options{Name: "<b>", Master: replication.At(master.Address().String())})
	awaitHealth(t, h, http.StatusOK, "ok")
	expect(t, h, map[string]float64{
		"healthy": 1, "replication_accepts": 1, "replication_in_sync_nodes": 2, `replication_in_sync{peer="<b>"}`: 1,
	})
	awaitHealth(t, ofSlave, http.StatusOK, "ok")
	expect(t, ofSlave, map[string]float64{"healthy": 1, "replication_accepts": 0})
	t.Run("page", func(t *testing.T) {
		server := httptest.NewServer(h)
		t.Cleanup(server.Close)
		b := browse(t, server.URL)
		waitfor.State(t, "the in-sync set as text", func() (string, bool) { return b.shows(`>in sync: &lt;b&gt;, a<`) })
	})

	storetest.Must(t, slave.Close())
	refuses()
}

func TestStartingMasterIsUnhealthy(t *testing.T) {
	silent := testport.Listen(t)
	defer silent.Close()
	_, h := replicate(t, replication.Options{Name: "a", Replicas: []string{silent.Addr().String()}})
	awaitHealth(t, h, http.StatusServiceUnavailable, replication.ErrStarting.Error())
	expect(t, h, map[string]float64{"healthy": 0})
}

func TestHealthShowsRefusalsWithoutTheNode(t *testing.T) {
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	h := metrics.Handler(s)
	parts.Of(s).SetReplicas(func() error { return replication.ErrLeaseLost }, nil, nil)
	awaitHealth(t, h, http.StatusServiceUnavailable, replication.ErrLeaseLost.Error())
	expect(t, h, map[string]float64{"healthy": 0})

	parts.Of(s).SetReplicas(nil, nil, nil)
	parts.Of(s).Health.Update(health.NoSpace, s.Dir(), warmlog.ErrNoSpace) // as the ledger does
	awaitHealth(t, h, http.StatusServiceUnavailable, warmlog.NoSpace)
	storetest.Must(t, s.SetRole(t.Context(), getmessage.Slave))
	awaitHealth(t, h, http.StatusOK, warmlog.NoSpace)
}

func TestBlockedCheckpointAndLaggingIndexAreShown(t *testing.T) {
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	h, monitor := metrics.Handler(s), parts.Of(s).Health
	for _, step := range []struct {
		name    health.Name
		cause   error
		status  int
		healthy float64
	}{
		{health.IndexLagging, errors.New("keys are skipped"), http.StatusOK, 1},
		{health.CheckpointBlocked, errors.New("overdue"), http.StatusOK, 0},
		{health.CheckpointBlocked, warmlog.ErrBusy, http.StatusServiceUnavailable, 0},
	} {
		monitor.Update(step.name, s.Dir(), step.cause)
		line := fmt.Sprintf("%s: %v", step.name, step.cause)
		awaitHealth(t, h, step.status, line)
		expect(t, h, map[string]float64{"healthy": step.healthy, fmt.Sprintf("condition{name=%q}", step.name): 1})
		if _, text := get(h, "/status.json"); !strings.Contains(text, line) {
			t.Errorf("the page gets %s", text)
		}
	}
}
