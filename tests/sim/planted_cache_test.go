//go:build linux

package sim_test

import "github.com/warmlog/warmlog/internal/testing/planted"

// cacheBugs make the backlog cache serve replaced records, take too much, or lose its runs. No release has had them.
var cacheBugs = []planted.Bug{
	bug("truncated-run-stays", "internal/store/backlogcache/cache.go",
		"if to == math.MaxInt64 {",
		`if to == math.MaxInt64 && planted("truncated-run-stays") { return }; if to == math.MaxInt64 {`),
	bug("run-outlives-segment", "internal/store/retention/run.go",
		"&& o.Deleted != nil {", `&& o.Deleted != nil && !planted("run-outlives-segment") {`),
	bug("credit-ignored", "internal/store/backlogcache/plan.go",
		"> p.credit {", `> p.credit && !planted("credit-ignored") {`),
	bug("runs-keep-space", "internal/store/backlogcache/space.go",
		"; room < 0 {", `; room < 0 && !planted("runs-keep-space") {`),
	bug("close-drops-runs", "internal/store/backlogcache/cache.go",
		"|| !isClean ||", `|| !isClean || planted("close-drops-runs") ||`),
}
