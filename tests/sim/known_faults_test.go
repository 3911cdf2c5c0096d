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
		// A node that cannot ask the others for their first message lets a new group begin at 0. A mark cannot say that
		// its consumer has got nothing yet. So the move to the first message reports the older ones as lost, although
		// they were deleted before the group began.
		name:     "new-group-counts-from-0",
		explains: func(_ *run, v violation) bool { return v.rule == "false-gap-at-start" },
	},
}
