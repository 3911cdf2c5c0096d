//go:build linux

package sim_test

import (
	"maps"
	"slices"

	"github.com/warmlog/warmlog/internal/testing/planted"
)

// Some drills need rare options, and each new drill changes which ones the other seeds pick. So a few fixed seeds are
// aimed: all their drills are of one kind. They guard the repairs that only this drill can show.

// aims has the drill of each aimed seed.
var aims = map[uint64]string{
	220: "overtaken-consumers", 364: "overtaken-consumers", 382: "overtaken-consumers", 518: "overtaken-consumers",
	214: "lost-commits", 232: "lost-commits", 235: "lost-commits",
	125: "without-node", 155: "without-node", 217: "without-node",
	283: "uncopied-work", 563: "uncopied-work",
	116: "absent-slaves",
	118: "absent-journal", 295: "absent-journal",
	304: "full-source", 371: "full-source",
	316: "unmounted-source",
	553: "stale-offset",
	223: "lost-results",
	143: "last-copy",
	66:  "copy", 72: "copy",
	114: "copied-group",
	78:  "wrong-age",
	84:  "late-successor",
	96:  "two-masters",
	110: "returning-group", 121: "returning-group",
	160: "replaced-backlog",
	145: "silent-corruption",
	601: "corrupt-file",

	290: "late-drop", 325: "late-drop",
	274: "lost-value",

	200: "removed-peer",
	280: "lost-peer",
	340: "reused-address",

	3678: "outdated-backup",
}

// guards has the planted bugs that the fixed seeds must find, each with the drill that shows it. That is empty if a
// feature does.
var guards = map[string]string{
	"not-sent-back": "overtaken-consumers", "guard-ends-at-return": "stale-offset",
	"mark-without-epoch": "overtaken-consumers", "unknown-mark-served": "overtaken-consumers",
	"outdated-commit-counts": "overtaken-consumers", "epoch-outlasts-power-cut": "overtaken-consumers",
	"mark-without-reset": "", "consumed-is-lost": "stale-offset",
	"late-commit-goes-back": "stale-offset", "results-ignore-mark": "lost-results", "group-stays-lost": "lost-results",
	"skip-unreported": "last-copy",

	"absent-slave-ignored": "absent-slaves", "slave-never-given-up": "absent-slaves",
	"journal-goes-on": "absent-journal", "full-slave-silent": "full-source", "name-is-source": "unmounted-source",
	"slave-awaited-for-good": "last-copy",

	"groups-merge": "reused-address", "clear-text": "",

	"records-not-carried": "without-node", "tombstones-expire-without-node": "without-node",
	"failed-save-not-carried": "without-node", "tombstones-expire-unsaved": "without-node",
	"uncopied-work-goes": "uncopied-work", "size-waits-for-slave": "uncopied-work",
	"age-waits-for-good": "uncopied-work",
	"repeats-hidden":     "lost-commits", "repeats-trimmed": "lost-commits",
	"fail-over-loses-no-commit": "lost-commits", "raise-outruns-offsets": "lost-commits",

	"copy-stays-in-branch": "copy", "copy-sweeps-original": "copy",
	"expiry-is-final": "wrong-age", "expired-objects-pruned": "wrong-age",
	"sweep-ignores-members": "late-successor", "sweeps-fork": "two-masters",
	"sweeps-other-log": "", "clock-key-repeats": "",

	"truncated-run-stays": "replaced-backlog", "run-outlives-segment": "",
	"credit-ignored": "returning-group", "runs-keep-space": "returning-group", "close-drops-runs": "returning-group",
}

// aimedSeeds returns the seeds that are aimed at a drill, or all of them if its name is empty.
func aimedSeeds(drill string) []uint64 {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(aims)), func(seed uint64) bool {
		return drill != "" && aims[seed] != drill
	})
}

// seedsFor returns the seeds in which a planted bug must be found, the likeliest first.
func seedsFor(b planted.Bug) []uint64 {
	isSame := func(other planted.Bug) bool { return other.Name == b.Name }
	switch drill, isGuarded := guards[b.Name]; {
	case slices.ContainsFunc(callBugs, isSame) && *firstSeed == 0:
		return forwardingSeeds
	case slices.ContainsFunc(tableBugs, isSame) && *firstSeed == 0:
		return slices.Concat(tableSeeds, aimedSeeds("late-drop"))
	case !isGuarded || *firstSeed > 0:
		return seedRange(max(*firstSeed, 1), fullSeeds)
	case drill != "":
		return append(aimedSeeds(drill), seedRange(1, fixedSeeds)...)
	}
	return append(seedRange(1, fixedSeeds), aimedSeeds("")...)
}
