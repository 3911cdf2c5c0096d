package main

import (
	"io"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func TestDrainFlag(t *testing.T) {
	periods := map[string]time.Duration{"": 0, "--drain": 35 * time.Second, "--drain=2s": 2 * time.Second}
	for args, want := range periods {
		var f drainFlag
		var cmd cobra.Command
		f.register(&cmd)
		if err := cmd.ParseFlags(strings.Fields(args)); err != nil || f.period != want {
			t.Errorf("%q: %v, %v", args, f.period, err)
		}
	}
	_, errOut, code := tool(t, "serve", "--dir", t.TempDir(), "--drain=-1s")
	if code != exitMisuse || !strings.Contains(errOut, "--drain must not be negative") {
		t.Errorf("exit %d, %s", code, errOut)
	}
}

// startDraining starts two brokers with --drain, and returns the first one while it drains.
func startDraining(t *testing.T, period string) (*process, servingJSON) {
	flags := []string{"serve", "--lease", "etcd://" + etcdtest.Start(t).Address, "--drain=" + period, "--broker-id"}
	master, at := startWithHTTP(t, append(flags, "1", "--init")...)
	startWithHTTP(t, append(flags, "2")...)
	waitfor.State(t, "two brokers in sync", func() (string, bool) {
		state, _, _ := tool(t, "cluster", "--json", flags[1], flags[2])
		return state, strings.Contains(state, "broker-2")
	})
	fetch(t, at, "/healthz")
	master.signal(syscall.SIGTERM)
	master.reports("draining: forwarding sends")
	return master, at
}

func TestServeForwardsUntilASecondSignal(t *testing.T) {
	t.Parallel()
	former, at := startDraining(t, "1h")
	answer, err := http.Get("http://" + at.HTTP + "/healthz")
	storetest.Must(t, err)
	defer answer.Body.Close()
	if text, _ := io.ReadAll(answer.Body); answer.StatusCode != http.StatusServiceUnavailable ||
		!strings.HasPrefix(string(text), "draining") {
		t.Errorf("/healthz: %s, %s", answer.Status, text)
	}
	if status := fetch(t, at, "/status.json"); !strings.Contains(status, `"draining: `) {
		t.Errorf("/status.json does not report the drain: %s", status)
	}
	awaitReadyz(t, at.HTTP, "503 not ready: this node is stopping")
	conn := dial(t, at.Address)
	waitfor.Equal(t, "the code of a send", remoting.Success, func() int32 {
		return brokertest.Ask(t, conn, brokertest.Send("Orders", 0, "x")).Code
	})
	former.signal(syscall.SIGINT)
	former.exit(exitSignal + int(syscall.SIGINT))
}

func TestServeStopsAfterTheDrain(t *testing.T) {
	t.Parallel()
	former, _ := startDraining(t, "1s")
	former.exit(exitGood)
}
