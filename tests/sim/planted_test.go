//go:build linux

package sim_test

import (
	"flag"
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/fixtures"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/planted"
)

var searchTime = flag.Duration("sim.search", 10*time.Minute, "the processor time in which a planted bug must be found")

// bug returns a planted bug that one edit makes.
func bug(name, file, old, changed string) planted.Bug {
	edits := []planted.Edit{{File: file, Old: old, New: changed}}
	return planted.Bug{Name: name, Test: "TestSeeds", Program: "tests/sim", Edits: edits}
}

// bugs are faults that releases have had. Each edit switches one repair off.
var bugs = slices.Concat(markBugs, sourceBugs, retentionBugs, archiveBugs, cacheBugs, callBugs, tableBugs, otherBugs)

var otherBugs = []planted.Bug{
	bug("only-segment-stays", "internal/store/retention/roll.go",
		"return free < bytes, err", `return free < bytes && !planted("only-segment-stays"), err`),
	bug("slave-overtaken", "replication/retention.go",
		"if !n.leading.Load() {", `if !n.leading.Load() || planted("slave-overtaken") {`),
	bug("last-attempts-together", "internal/node/workqueue/attempts.go",
		"if limit == 0 || p.action", `if limit == 0 || planted("last-attempts-together") || p.action`),
	bug("second-step-unnoticed", "internal/node/journal/clock.go",
		"s.clock.newest = max(s.clock.newest, newest) //",
		`if !planted("second-step-unnoticed") { s.clock.newest = max(s.clock.newest, newest) } //`),
	{Name: "waits-for-leaver", Test: "TestSeeds", Program: "tests/sim", Edits: []planted.Edit{
		{
			File: "replication/internal/core/follower.go", Old: "if c.leaving != nil {\n\t\taddress",
			New: `if c.leaving != nil && !planted("waits-for-leaver") { address`,
		},
		{
			File: "replication/internal/core/insync.go", Old: "(a.leavers, m.is) {",
			New: `(a.leavers, m.is) && !planted("waits-for-leaver") {`,
		},
		{
			File: "replication/internal/core/insync.go", Old: "m.is) || findSlave(c.seen.Slaves, m) != nil",
			New: `m.is) || findSlave(c.seen.Slaves, m) != nil && !planted("waits-for-leaver")`,
		},
	}},
	bug("unsaved-copy-counts", "replication/copy.go",
		"\theld := ack{written, min(ends.Durable, written), c.clock.Load()}\n",
		`if planted("unsaved-copy-counts") && !c.syncsLater { written = ends.Written }
		held := ack{written, min(ends.Durable, written), c.clock.Load()}`+"\n"),
	{Name: "rare-heartbeats", Test: "TestSeeds", Program: "tests/sim", Edits: []planted.Edit{
		{
			File: "replication/welcome.go", Old: "c.link.beatWithin(c.promise) //",
			New: `if !planted("rare-heartbeats") { c.link.beatWithin(c.promise) } //`,
		},
		{
			File: "replication/options.go", Old: "if o.Lease == nil {\n\t\treturn o.DeadAfter",
			New: `if o.Lease == nil || planted("rare-heartbeats") { return o.DeadAfter`,
		},
	}},
	bug("waits-for-straggler", "replication/internal/core/stragglers.go",
		"p.straggles = ", `p.straggles = !planted("waits-for-straggler") && `),
	bug("clear-text", "internal/node/secret/encryption.go",
		"return !hasTLS &&", `return !hasTLS && !planted("clear-text") &&`),
	{Name: "groups-merge", Test: "TestSeeds", Program: "tests/sim", Edits: []planted.Edit{
		{
			File: "replication/raftlease/strangers.go", Old: "if caller == nil ||",
			New: `if caller == nil || planted("groups-merge") ||`,
		},
		{
			File: "replication/raftlease/strangers.go", Old: "if !slices.ContainsFunc(v, isForeign) {",
			New: `if !slices.ContainsFunc(v, isForeign) || planted("groups-merge") {`,
		},
		{
			File: "replication/strangers.go", Old: "if !ok {",
			New: `if !ok || planted("groups-merge") {`,
		},
	}},

	// No release has had these.
	bug("changes-overlap", "internal/node/catalog/change.go", "\tdefer unlock()\n\tterm :=",
		`if planted("changes-overlap") { unlock() } else { defer unlock() }; term :=`),
	bug("entry-stays", "internal/node/catalog/change.go",
		"if c.isUsed() && c.unusable == nil {", `if c.isUsed() && c.unusable == nil && !planted("entry-stays") {`),
	bug("snapshot-ignored", "internal/node/catalog/state.go",
		"c.install(c.adopted)", `if planted("snapshot-ignored") { c.at = c.adopted.at } else { c.install(c.adopted) }`),
	bug("messages-return", "internal/node/catalog/change.go",
		"if isRaised &&", `if isRaised && !planted("messages-return") &&`),
	bug("page-counts-removed", "metrics/topics.go",
		"t.Queues++", `t.Queues++; if planted("page-counts-removed") { r.from = 0 }`),
	bug("take-stays-in-buffer", "replica.go",
		"return s.appender.Write()", `if !planted("take-stays-in-buffer") { return s.appender.Write() }`),
	bug("ordered-take-unconfirmed", "internal/node/workqueue/confirmation.go",
		"if c == nil {", `if c == nil || planted("ordered-take-unconfirmed") {`),
	bug("shared-record-unwritten", "internal/node/journal/staged.go",
		"s.head, nil, st.changes); err != nil {",
		`s.head, nil, map[bool][]Change{false: st.changes}[planted("shared-record-unwritten")]); err != nil {`),
}

// TestPlantedBugsAreFound shows that the simulation can find faults. Without ./check --full it only checks that the
// edits still fit.
func TestPlantedBugsAreFound(t *testing.T) {
	sources, err := planted.Sources(fixtures.Checkout(), bugs)
	if err != nil {
		t.Fatal(err)
	}
	long.Full(t)
	sound := newSimulator(t, sources)
	for _, b := range bugs {
		t.Run(b.Name, func(t *testing.T) {
			faulty := simulator{sound.program, []string{b.Switch()}}
			var spent time.Duration
			var isFound bool
			faulty.runAll(t.Context(), seedsFor(b), func(r result) bool {
				spent += r.processor
				if !isFound && r.Broken != "" && sound.run(t.Context(), r.seed).Broken == "" {
					isFound = true
					t.Logf("seed %d breaks the rule %q, after %v of processor time",
						r.seed, r.Broken, spent.Round(time.Second))
				}
				return !isFound && spent < *searchTime
			})
			if !isFound {
				t.Errorf("not found in %v of processor time", spent.Round(time.Second))
			}
		})
	}
}
