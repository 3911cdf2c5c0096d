//go:build linux

package sim_test

// knownFault is a fault of the product that needs a new design. The simulation counts it, and does not fail.
// With its name in -sim.without, it fails.
type knownFault struct {
	name     string
	explains func(*run, violation) bool
}

var knownFaults []knownFault
