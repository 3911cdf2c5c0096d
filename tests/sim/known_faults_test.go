//go:build linux

package sim_test

import (
	"slices"
	"strings"
)

// knownFault is a fault of the product that needs a new design. The simulation counts it, and does not fail.
// With its name in -sim.without, it fails.
type knownFault struct {
	name     string
	explains func(*run, violation) bool
}

var knownFaults = []knownFault{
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
