package main

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/broker/takeover"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

func TestInspectReportsTheTakeover(t *testing.T) {
	t.Parallel()
	dir := fixture(t, "5.3.3-waiting")
	offsets := filepath.Join(dir, "config", "lmqConsumerOffset.json")
	storetest.Must(t, os.WriteFile(offsets, []byte(`{"lmqOffsetTable":{"%LMQ%a@%LMQ%g":1}}`), 0o644))
	before := storetest.Tree(t, dir)
	s := lines[infoJSON](t, good(t, "inspect", dir, "--json"))[0].Takeover
	if s.Status != takeover.Pending || s.Work != (takeover.Work{Timers: 20, Pops: 13, Retries: 3}) || s.Modes != 1 ||
		!s.IsProtected || len(s.Obstacles) != 1 {
		t.Errorf("%+v", s)
	}
	text := good(t, "inspect", dir)
	for _, want := range []string{
		"20 waiting", "13 unacknowledged, 3 in retry topics", "--allow-unsigned", "LMQ (entries: 1)", "--abandon-state",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the output lacks %q:\n%s", want, text)
		}
	}
	if !maps.Equal(before, storetest.Tree(t, dir)) {
		t.Error("files have changed")
	}

	own := t.TempDir()
	appendLines(t, "a\n", own, "--topic", "T", "--segment-size", "65536")
	if text := good(t, "inspect", own, "--json"); strings.Contains(text, `"takeover"`) {
		t.Errorf("a store without RocketMQ: %s", text)
	}
}
