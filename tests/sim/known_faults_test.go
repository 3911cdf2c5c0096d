//go:build linux

package sim_test

import (
	"slices"
	"strings"

	"github.com/warmlog/warmlog"
)

// knownFault is a fault of the product that needs a new design. The simulation counts it, and does not fail.
// With its name in -sim.without, it fails.
type knownFault struct {
	name     string
	explains func(*run, violation) bool
	// isHarmless is set if the run can go on, because the fault breaks no further rule.
	isHarmless bool
}

var knownFaults = []knownFault{
	{
		// A node gives a corrupt record up while the nodes that have it are away, and none of them is a source. If that
		// is a record of the journal, messages are repeated or lost, and only the log of the node still says so after a
		// restart.
		name: "corrupt-at-one-node",
		explains: func(r *run, v violation) bool {
			hasLostWork := strings.Contains(r.trace.String()[r.round.traceFrom:], "name="+warmlog.WorkLost)
			ofJournal := []string{"arrives", "cancels", "finishes", "keeps-jobs", "no-fault", "once"}
			needsJournal := slices.Contains(ofJournal, v.rule)
			isGivenUp := v.rule == "skips-corrupt" || hasLostWork && needsJournal
			return isGivenUp && r.round.isStorm && r.round.hasCorruption
		},
	},
	{
		// A slave supplies records only while it follows. A source without limits whose disk is full loses its
		// connection with each record. So readers of its older messages wait until the operator frees space.
		name: "full-source",
		explains: func(r *run, v violation) bool {
			leader, needsReaders := r.leader(), v.rule == "trims" || v.rule == "drains"
			return needsReaders && leader != nil && slices.ContainsFunc(r.machines, func(m *machine) bool {
				return m.isFull && namesAbsent(m)(leader) == nil
			})
		},
	},
	{
		// A master claims its objects only by a published head, and nothing checks them afterwards. If two masters have
		// been apart for longer than Grace, one can delete an object, such as the original of a rewritten one, while
		// the head of the other that needs it is not published yet.
		name: "swept-before-claim",
		explains: func(r *run, v violation) bool {
			isNamed := func(key string) bool { return strings.Contains(v.text, key) }
			return r.hasArchive() && slices.ContainsFunc(r.archive.sweptBlindly, isNamed)
		},
	},
}
