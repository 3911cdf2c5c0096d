//go:build linux

package sim_test

import "github.com/warmlog/warmlog/internal/testing/planted"

// sourceBugs let a node that is not connected count as one without a copy.
var sourceBugs = []planted.Bug{
	bug("absent-slave-ignored", "internal/store/sources/donors.go",
		"&& e.isAwaitedIn(&p, isRecent) {",
		`&& e.isAwaitedIn(&p, isRecent) && (e.Standing == Source || !planted("absent-slave-ignored")) {`),
	bug("slave-never-given-up", "internal/store/sources/table.go",
		"if e != nil && !e.isGone() {",
		`if e != nil && !e.isGone() && (e.Standing == Source || !planted("slave-never-given-up")) {`),
	bug("slave-awaited-for-good", "internal/store/sources/table.go",
		"now.Sub(e.seen) <= forgetAfter:", `now.Sub(e.seen) <= forgetAfter || planted("slave-awaited-for-good"):`),
	{Name: "journal-goes-on", Test: "TestSeeds", Program: "tests/sim", Edits: []planted.Edit{
		{
			File: "internal/node/journal/pause.go", Old: "if mayLackEnd || r.needsSnapshot && j.awaitsNode() {",
			New: `if (mayLackEnd || r.needsSnapshot && j.awaitsNode()) && !planted("journal-goes-on") {`,
		},
		{
			File: "internal/node/journal/attachment.go", Old: "if errors.Is(cause, parts.ErrAwaited) {",
			New: `if errors.Is(cause, parts.ErrAwaited) && !planted("journal-goes-on") {`,
		},
	}},
	bug("full-slave-silent", "replication/supply.go",
		"errors.Is(err, warmlog.ErrNoSpace);", `errors.Is(err, warmlog.ErrNoSpace) && !planted("full-slave-silent");`),
	bug("name-is-source", "internal/store/sources/identity.go",
		"|| d.ID == id }", `|| d.ID == id || planted("name-is-source") }`),
}
