package upgrade_test

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/fixtures"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	embedded "github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/schedule"
	"github.com/warmlog/warmlog/tests/upgrade/internal/clusterproc"
)

// leftInCluster is what the clients of a recorded cluster know. It is in cluster.json.
type leftInCluster struct {
	DistantTimer schedule.ID
	Letter       embedded.DeadLetter
}

const reminders = "reminders" // the topic of the timers

func peersOf(t *testing.T, f fixture) []*peer {
	return newPeers(t, f.path(quorumDirs[0]), f.path(quorumDirs[1]), f.path(quorumDirs[2]))
}

// leaveCluster lets three nodes of cluster.Open store a table, timers, and jobs in each state. The calls go to all
// nodes, so most are forwarded.
func leaveCluster(t *testing.T, r release, f fixture) {
	all := peersOf(t, f)
	for _, p := range all {
		p.config.HasFaults = true
		p.start(r)
	}
	for _, p := range all {
		p.awaitReadiness()
		ask[string](p, "Set", clusterproc.Entry{Key: p.config.Name, Value: "online"})
	}
	a, b, c := all[0], all[1], all[2]
	ask[string](a, "Set", clusterproc.Entry{Key: "b", Value: "away"})
	ask[none](b, "Delete", "c")

	timer := func(p *peer, body string, delay time.Duration) schedule.ID {
		return ask[schedule.ID](p, "Schedule", clusterproc.Message{Topic: reminders, Body: body, Delay: delay})
	}
	left := leftInCluster{DistantTimer: timer(a, "distant", 300*24*time.Hour)}
	timer(b, "soon", time.Hour)
	ask[none](a, "Cancel", timer(c, "cancelled", time.Hour))
	timer(c, "delivered", 100*time.Millisecond)
	a.awaitBodies(reminders, "delivered")

	addJobs := func(bodies ...string) {
		for i, body := range bodies {
			ask[int64](all[i%len(all)], "Append", clusterproc.Message{Topic: clusterproc.Jobs, Body: body})
		}
	}
	addJobs("first", clusterproc.Hopeless, clusterproc.Failing, "second")
	ask[none](b, "Work", none{})
	a.awaitBodies(clusterproc.Done, "first", "second")
	left.Letter = waitfor.State(t, "the dead letter", func() ([]embedded.DeadLetter, bool) {
		letters := ask[[]embedded.DeadLetter](c, "DeadLetters", none{})
		return letters, len(letters) == 1
	})[0]
	addJobs(clusterproc.Endless)
	ask[none](b, "AwaitEndless", none{})
	addJobs("waiting")

	text, err := json.Marshal(left)
	storetest.Must(t, err)
	f.write(t, "cluster.json", text)
	for _, p := range all {
		ask[map[string]string](p, "Table", none{}) // the node catches up
	}
	for _, p := range []*peer{b, a, c} { // the worker first, while a master takes its job back
		if f.isKilled() {
			p.running.Kill()
		} else {
			p.close()
		}
	}
}

// The nodes start two hours after they have ended, when one timer and the next attempts of two jobs are due.
func TestClustersAreContinued(t *testing.T) {
	t.Parallel()
	eachStore(t, "*-cluster*", func(t *testing.T, f fixture) {
		left, all := fixtures.Lines[leftInCluster](t, f.path("cluster.json"))[0], peersOf(t, f)
		for _, p := range all {
			trustCopy(t, layout.Store(p.config.Dir).VoterDir())
			p.config.ClockAhead = time.Until(f.clock(2 * time.Hour)())
			p.start(today)
		}
		want := map[string]string{"a": "online", "b": "away"}
		for _, p := range all {
			p.awaitReadiness()
			if got := ask[map[string]string](p, "Table", none{}); !maps.Equal(got, want) {
				t.Errorf("%s has the values %v, want %v", p.config.Name, got, want)
			}
			p.awaitBodies(reminders, "delivered", "soon")
		}
		a, b, c := all[0], all[1], all[2]
		ask[none](b, "Cancel", left.DistantTimer) // it fails unless the timer waits

		ask[none](c, "Work", none{})
		done := strings.Fields("first second waiting " + clusterproc.Failing + " " + clusterproc.Endless)
		a.awaitBodies(clusterproc.Done, done...)
		letters := ask[[]embedded.DeadLetter](a, "DeadLetters", none{})
		if !slices.Equal(letters, []embedded.DeadLetter{left.Letter}) {
			t.Fatalf("the dead letters are %+v, want %+v", letters, left.Letter)
		}
		ask[none](a, "Retry", left.Letter.ID)
		b.awaitBodies(clusterproc.Done, append(done, clusterproc.Hopeless)...)
	})
}
