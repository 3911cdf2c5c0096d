package metrics

import (
	"fmt"
	"math"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/node/topiclag"
	"github.com/warmlog/warmlog/replication"
)

var epoch = time.Unix(1_000_000_000, 0)

// steady is a group that commits at the interval of RocketMQ's clients. Rates are messages per second.
type steady struct{ backlog, consumed, produced int64 }

func (g steady) at(second int64) sample {
	committed := second - second%int64(commitInterval/time.Second)
	now := epoch.Add(time.Duration(second) * time.Second)
	return sample{now, g.consumed * committed, g.backlog + g.produced*second, 1, false}
}

func TestEstimateDoesNotSwingWithCommits(t *testing.T) {
	g, h := steady{backlog: 1_000_000, consumed: 3000, produced: 1000}, new(history)
	for second := int64(3); second < 200; second++ {
		h.add(g.at(second))
		got, want := h.estimate(time.Hour, false), float64(500-second)
		if second < 10 && got.Trend != unknownTrend {
			t.Fatalf("before the second commit: %+v", got)
		}
		if second >= 10 && (got.Trend != catchingUp || got.Consumed != 3000 || math.Abs(got.Seconds-want) > 7) {
			t.Fatalf("after %d s: %+v, want %v s", second, got, want)
		}
	}
	if len(h.steps) > 8 {
		t.Errorf("%d samples are kept", len(h.steps))
	}
}

func TestTrends(t *testing.T) {
	for name, c := range map[string]struct {
		steady
		every, until int64 // seconds
		age          time.Duration
		idle         bool
		want         trend
	}{
		"no lag":         {steady{}, 1, 0, 0, false, caughtUp},
		"first sample":   {steady{1000, 10, 0}, 1, 0, time.Hour, false, unknownTrend},
		"no consumer":    {steady{1000, 0, 0}, 1, 0, time.Hour, true, notCatchingUp},
		"stuck consumer": {steady{1000, 0, 0}, 1, 15, time.Hour, false, notCatchingUp},
		"too slow":       {steady{1000, 10, 20}, 1, 20, time.Hour, false, notCatchingUp},
		"same speed":     {steady{1000, 10, 10}, 1, 20, time.Hour, false, notCatchingUp},
		"at the end":     {steady{5, 10, 10}, 1, 24, commitInterval, false, keepingUp},
		"rare requests":  {steady{100_000, 10, 0}, 60, 60, time.Hour, false, catchingUp},
		"has stopped":    {steady{100_000, 10, 0}, 60, 60, time.Hour, true, notCatchingUp},
		"only trimmed":   {steady{100_000, 10, 0}, 1, 20, time.Hour, true, notCatchingUp},
	} {
		var h history
		for second := int64(0); second <= c.until; second += c.every {
			h.add(c.at(second))
		}
		if got := h.estimate(c.age, c.idle); got.Trend != c.want {
			t.Errorf("%s: %+v, want %s", name, got, c.want)
		}
	}
}

func TestGroupThatHasLeftDoesNotCatchUp(t *testing.T) {
	g, h := steady{backlog: 100_000, consumed: 10}, new(history)
	for second := range int64(31) {
		s := g.at(second)
		s.isConnected = second < 20
		h.add(s)
		want := catchingUp // from second 25 on, a consumer without heartbeats commits
		if 20 <= second && second < 25 {
			want = notCatchingUp
		}
		if got := h.estimate(time.Hour, false); second >= 10 && got.Trend != want {
			t.Errorf("after %d s: %+v, want %s", second, got, want)
		}
	}
}

func TestResetBeginsANewEstimate(t *testing.T) {
	g, h := steady{backlog: 1000, consumed: 10}, new(history)
	for second := range int64(20) {
		h.add(g.at(second))
	}
	reset := g.at(20)
	reset.offset = 0
	h.add(reset)
	if got := h.estimate(time.Hour, false); got != (catchUp{Trend: unknownTrend}) {
		t.Errorf("%+v", got)
	}
}

func TestHistoriesAreBounded(t *testing.T) {
	all := histories{}
	for i := range maxHistories + 10 {
		all.add(topiclag.Sum{Group: fmt.Sprint(i)}, epoch, false)
	}
	full := len(all)
	all.expire(epoch.Add(2 * forgetAfter))
	if full != maxHistories || len(all) != 0 {
		t.Errorf("%d histories, and %d after their end", full, len(all))
	}
}

func TestLinksThatAreDownOrFarBehindAreProblems(t *testing.T) {
	const old = 7 // physical offset of a record that is older than farAge
	ageAt := func(physical int64) time.Duration { return time.Duration(oneIf(physical == old)) * time.Minute }
	up := func(written, behind int64, eligible bool, p replication.Protocol) replication.Slave {
		link := replication.Link{Connected: true}
		return replication.Slave{
			Protocol: p.String(), Link: link, Written: &written, Behind: &behind, Eligible: eligible,
		}
	}
	of := func(slaves ...replication.Slave) replication.Status { return replication.Status{Slaves: slaves} }
	var native replication.Protocol
	near, gone := up(0, 1000, true, native), replication.Slave{Link: replication.Link{Heard: epoch.Add(-2 * time.Hour)}}
	connected := &replication.Link{Connected: true}
	for name, c := range map[string]struct {
		replication.Status
		want string
	}{
		"alone":            {of(), ""},
		"near":             {of(near, up(0, 1000, false, replication.RocketMQ)), ""},
		"the only one":     {of(gone), "disconnected"},
		"replaced":         {of(gone, near), ""},
		"many bytes":       {of(up(0, farBytes+1, true, native)), "far behind"},
		"beyond MaxBehind": {of(up(0, 1000, false, native)), "far behind"},
		"old records":      {of(up(old, 1000, true, native)), "far behind"},
		"slave":            {replication.Status{Master: connected, Behind: new(int64(1000))}, ""},
		"slow slave":       {replication.Status{Master: connected, Behind: new(int64(farBytes + 1))}, "far behind"},
		"no master":        {replication.Status{Master: &replication.Link{}}, "no connection"},
	} {
		got := strings.Join(linkProblems(c.Status, epoch, ageAt), "\n")
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestVersionIsThatOfThisModule(t *testing.T) {
	const path = "github.com/warmlog/warmlog"
	for want, info := range map[string]*debug.BuildInfo{
		"v1.2.3": {Main: debug.Module{Path: path, Version: "v1.2.3"}},
		"v1.0.0": {Main: debug.Module{Version: "v9"}, Deps: []*debug.Module{{Path: path, Version: "v1.0.0"}}},
		"devel":  {Main: debug.Module{Path: path, Version: "(devel)"}},
	} {
		if got := versionOf(info); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}
