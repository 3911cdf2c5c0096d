package planted_test

import (
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/planted"
)

// The histories of writers that compete for unique keys and expected ends show deliberate bugs in both.
func TestPlantedBugsOfExactlyOnce(t *testing.T) {
	const kills, cuts, failOvers = "Kills", "PowerCuts", "FailOvers"
	// In the new text, BUG is the condition of the bug, and OLD the old text.
	bug := func(name, faults, file, old, text string) planted.Bug {
		text = strings.NewReplacer("BUG", `planted("`+name+`")`, "OLD", old).Replace(text)
		b := planted.Bug{
			Name: name, Test: "TestAppendsHappenOnceThrough" + faults, Program: "tests/crash",
			Env: []string{"WARMLOG_TESTS=long"}, Edits: []planted.Edit{{File: file, Old: old, New: text}},
			NeedsRoot: faults == cuts,
		}
		if faults == failOvers {
			b.Program = "replication"
		}
		return b
	}
	const (
		batch, log  = "internal/store/dedup/batch.go", "internal/store/dedup/log.go"
		wait        = "b.end = max(b.end, s.endOfOriginal(original))"
		expectation = "p.Expected = b.expected"
	)
	planted.Check(t, []planted.Bug{
		bug("do not load the window", kills, "deduplication.go", "end := s.appender.Written()",
			"if BUG { return nil }; OLD"),
		bug("load only one segment", kills, log, "if isFull {", "if isFull || BUG {"),
		bug("keep the keys of a conflict", kills, batch, "for w.entries.end > end {", "if BUG { return err }; OLD"),
		bug("copy without keys", failOvers, log, "for len(b) >= framing.BlankSize {", "if BUG { return }; OLD"),
		bug("copy without truncation", failOvers, log, "w.truncateLocked(off)", "if !BUG { OLD }"),
		bug("promote without truncation", failOvers, "replica.go", "s.window.Truncate(s.appender.End())",
			"if !BUG { OLD }"),
		bug("do not wait for the original", failOvers, "write.go", wait, "if !BUG { OLD }"),
		bug("do not sync a visible original", cuts, "deduplication.go", "return visible\n",
			"if BUG { return 0 }; OLD"),
		bug("take any duplicate for a retry", kills, "deduplication.go", "if b.expected == nil ||",
			"if BUG { return nil }; OLD"),
		bug("leave out only the first message of a batch", kills, "deduplication.go", "keys.ShareFirstKey(messages)",
			"if !BUG { OLD }"),
		bug("return only two places of a batch", failOvers, "deduplication.go", "if !v.BatchContinues() {",
			"if BUG && len(all) == 2 { return errEndOfBatch }; OLD"),
		bug("check the end before the lock", kills, "write.go", expectation, `OLD
			if BUG && b.expected != nil {
				s.appender.Lock()
				end := *p.Queue
				s.appender.Unlock()
				if end == b.expected.End {
					p.Expected = nil
				}
			}`),
		bug("check the visible end", kills, "write.go", expectation, `OLD
			if BUG && b.expected != nil && !b.keys.HasKeys() {
				if _, end, _ := s.QueueBounds(ctx, ms[0].Topic, ms[0].QueueID); end != b.expected.End {
					return &ConflictError{Expected: b.expected.End, End: end}
				}
			}`),
	})
}
