//go:build linux

package sim_test

// knownFault is a fault of the product that needs a new design. The simulation counts it, and does not fail.
// With its name in -sim.without, it fails.
type knownFault struct {
	name     string
	explains func(*run, violation) bool
}

var knownFaults = []knownFault{
	{
		// A master claims its objects only by a published head. If the bucket fails for it between an upload and that
		// head, and for longer than Grace, another master can delete the upload. That one spares it only while it has
		// messages of its own at the same physical offsets.
		name:     "upload-swept-before-claim",
		explains: func(_ *run, v violation) bool { return v.rule == "keeps-uploads" },
	},
}
