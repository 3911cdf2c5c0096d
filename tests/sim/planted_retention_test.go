//go:build linux

package sim_test

import "github.com/warmlog/warmlog/internal/testing/planted"

// retentionBugs delete or hide something before its replacement is safe. retention_drills_test.go finds them.
var retentionBugs = []planted.Bug{
	bug("records-not-carried", "internal/store/statelog/carried.go",
		"if !isNeeded {", `if !isNeeded || planted("records-not-carried") {`),
	bug("tombstones-expire-without-node", "deletion_state.go",
		"if s.groups == nil {", `if s.groups == nil && planted("tombstones-expire-without-node") { return nil }
		if s.groups == nil {`),
	bug("tombstones-expire-unsaved", "deletion_state.go",
		"!s.states.IsSaved(work.OffsetQueue)",
		`!s.states.IsSaved(work.OffsetQueue) && !planted("tombstones-expire-unsaved")`),
	bug("uncopied-work-goes", "internal/store/retention/plan.go",
		"case f.journal.isUncopied &&", `case f.journal.isUncopied && !planted("uncopied-work-goes") &&`),
	bug("size-waits-for-slave", "internal/store/retention/plan.go",
		"return f.isTooLarge() ||", `return f.isTooLarge() && !planted("size-waits-for-slave") ||`),
	bug("age-waits-for-good", "internal/store/retention/copies.go",
		"< maxSlaveWait:", `< maxSlaveWait || planted("age-waits-for-good"):`),
	bug("failed-save-not-carried", "internal/store/statelog/carried.go",
		"return !r.isSaved.Load(), nil", `return !r.isSaved.Load() && !planted("failed-save-not-carried"), nil`),
	bug("repeats-hidden", "pull.go",
		"if lost <= s.log.Min() {", `if lost <= s.log.Min() || planted("repeats-hidden") {`),
	bug("repeats-trimmed", "internal/store/retention/repeats.go",
		"if len(doubtful) == 0 {", `if len(doubtful) == 0 || planted("repeats-trimmed") {`),
	bug("fail-over-loses-no-commit", "internal/store/retention/repeats.go",
		"m.lost.hasFollowed.Store(true)", `m.lost.hasFollowed.Store(!planted("fail-over-loses-no-commit"))`),
	bug("raise-outruns-offsets", "trim.go",
		"if s.groups != nil && len(trimmed) > 0 {", `if len(trimmed) > 0 && !planted("raise-outruns-offsets") {`),
}
