package broker_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/metrics"
)

// wantFaultInHealth checks that all views of a broker show a fault, and that probes still find it ready.
func wantFaultInHealth(t *testing.T, b *broker.Broker, name, cause string) {
	t.Helper()
	handler := metrics.Handler(b.Store(), b)
	for path, texts := range map[string][]string{
		"/healthz":     {name + ": ", cause},
		"/status.json": {name + ": ", cause},
		"/metrics":     {`warmlog_fault{name="` + name + `"} 1`, "warmlog_healthy 0"},
	} {
		answer := httptest.NewRecorder()
		handler.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, path, nil))
		for _, text := range texts {
			if answer.Code != http.StatusOK || !strings.Contains(answer.Body.String(), text) {
				t.Errorf("%s has the status %d, and lacks %q: %.500s", path, answer.Code, text, answer.Body)
			}
		}
	}
	if info := connect(t, b).runtimeInfo(); !strings.Contains(info, `"fault1":"`+name) {
		t.Errorf("brokerStatus lacks %s: %s", name, info)
	}
}

func TestSecondGroupWithTheSameNameShowsInHealth(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	address, _ := names(t)
	first := open(t, broker.Options{NameServers: []string{address}})
	second := open(t, broker.Options{NameServers: []string{address}})
	for b, other := range map[*broker.Broker]*broker.Broker{first: second, second: first} {
		waitfor.True(t, "a fault", func() bool { return len(b.Faults()) > 0 })
		wantFaultInHealth(t, b, "name-conflict", other.Address())
	}
}

func TestForwardingThatKeepsFailingShowsInHealth(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	nowhere := testport.Address(t)
	former, master := promotedPair(t, func(o broker.Options) broker.Options {
		if o.ID == 1 {
			o.Address = nowhere
		}
		o.SetHoldTime(100 * time.Millisecond)
		return o
	})
	follows(t, former, master)
	c := connect(t, former)
	waitfor.True(t, "a fault", func() bool {
		c.do(brokertest.Send("Orders", 0, "order"))
		return len(former.Faults()) > 0
	})
	wantFaultInHealth(t, former, "not-forwarding", nowhere)

	must(t, former.Promote(t.Context(), false))
	c.awaitCode("a send", remoting.Success, func() *remoting.Command {
		return c.do(brokertest.Send("Orders", 0, "order"))
	})
	if faults := former.Faults(); len(faults) > 0 {
		t.Errorf("the faults %v", faults)
	}
}
