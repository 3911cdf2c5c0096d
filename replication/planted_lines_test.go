package replication_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/planted"
)

// The tests find mistakes in single lines around the core.
func TestPlantedBugsInSingleLines(t *testing.T) {
	t.Parallel()
	var bugs []planted.Bug
	// In a replacement, BUG is true if the program has that bug.
	for _, b := range []struct{ name, test, file, old, replacement string }{
		// The driver, changes of the role, and the parts of the store that these need.
		{"forget the promise", "TestFollowerDoesNotLeadDuringItsPromise", "replication/driver.go",
			"core.Time(n.promised.Load())", "map[bool]core.Time{false: core.Time(n.promised.Load())}[BUG]"},
		{"keep the limit of a candidate", "TestCopyHidesUnconfirmedCorruptRecord", "replication/role.go",
			"if next.leads {", "if next.leads && !BUG {"},
		{"trust an inherited original", "TestDuplicateOfInheritedRecordWaitsForSlave", "deduplication.go",
			"p.End() <= visible {", "p.End() <= visible || BUG && p.End() <= s.inherited.Load() {"},
		{"ignore a failed save", "TestSlaveThatHasNotSavedTheTermIsNotFenced", "replication/state.go",
			"f.write(next) }); err != nil {", "f.write(next) }); err != nil && !BUG {"},
		{"go on after a failed change", "TestMasterBeginsNoEpochThatItCannotSave", "replication/driver.go",
			"if failure == nil {\n\t\t\t\tfailure =", "if failure == nil || BUG {\nfailure ="},
		{"skip the sync before a save", "TestSlaveSyncsBeforeItRecordsItsLogAsFlushed", "replication/driver.go",
			"case core.Sync:", "case core.Sync:\nif BUG { return nil }"},
		{"confirm a part of the inherited log", "TestInheritedRecordsAreConfirmedOnlyTogether", "replication/driver.go",
			"case core.Require:", "case core.Require:\nif BUG { c.Quorum.From = 0 }"},
		{"ignore a lost lease", "TestLeaderResignsWhenItsRenewalIsRefused", "replication/leaseclient.go",
			"lease.Renew(ctx, termOf(a.Lease))", "lease.Renew(ctx, termOf(a.Lease))\nif BUG { err = nil }"},
		{"submit in any term", "TestSubmitOfAnEarlierTermIsNeitherWrittenNorAcknowledged", "replica.go",
			"if s.term() != term {", "if s.term() != term && !BUG {"},

		// The master and the follower.
		{"count a promise from its arrival", "TestLeaderWithoutLeaseStopsBeforeThePromiseEnds", "replication/master.go",
			"p.promised.Store(a.clock", "if BUG { a.clock = clock() }; p.promised.Store(a.clock"},
		{"count a promise without a margin", "TestLeaderWithoutLeaseStopsBeforeThePromiseEnds", "replication/master.go",
			"p.promised.Store(a.clock", "if BUG { promise = promise * 20 / 19 }; p.promised.Store(a.clock"},
		{"keep half of a promise", "TestFollowerLeadsOnlyWhenItsPromiseEnds", "replication/copy.go",
			"c.clock.Store(h.clock)", "if BUG { c.n.promised.Add(-int64(c.promise) / 2) }; c.clock.Store(h.clock)"},
		{"admit during a hand-over", "TestLeaderRefusesAppendsDuringHandOver", "replication/master.go",
			"|| m.paused.Load():", "|| m.paused.Load() && !BUG:"},
		{"confirm without the disk", "TestUnsyncedCopyConfirmsNothing", "replication/master.go",
			"Held: p.holds(m.n.o.AckFlushed)", "Held: p.holds(m.n.o.AckFlushed && !BUG)"},
		{"send unconfirmed records to RocketMQ", "TestRocketMQSlaveGetsNoUnconfirmedRecords",
			"replication/rocketmq_master.go",
			"b, err := f.read(ctx, visible)",
			"if BUG { visible = n.log.Ends().Written }; b, err := f.read(ctx, visible)"},
		{"keep the confirmed offset of an earlier epoch", "TestConfirmationOfAnAbandonedEpochDoesNotCount",
			"replication/master.go",
			"m.confirmed.Store(-1)", "if !BUG { m.confirmed.Store(-1) }"},
		{"confirm the appends of an earlier epoch", "TestLaterEpochConfirmsNoEarlierAppend", "replication/master.go",
			"{ return m.held(", "{ ws := ws; if BUG { ws = m.waiters.Load() }; return m.held("},
		{"hide records before appends wait", "TestNoAppendReturnsAboveTheHighWatermark", "replication/master.go",
			"if complete < ws.upTo.Load()", "if !BUG && complete < ws.upTo.Load()"},
		{"acknowledge before the copy is saved", "TestSlaveSavesThatItHasCaughtUpBeforeItAcknowledges",
			"replication/copy.go",
			"if err := c.caughtUp(ctx, written)",
			"if BUG { c.accepted.Store(written) }; if err := c.caughtUp(ctx, written)"},
		{"take the high watermark of another log", "TestStartingMasterTakesNoWatermarkOrDeletionOfAnotherLog",
			"replication/copy.go",
			"|| len(b) > 0 {", "|| len(b) > 0 || BUG {"},

		// The end of a temporary lowering.
		{"refuse while the slaves return", "TestEndOfLoweringFailsNoAppend/static_pair", "replication/acks.go",
			"return clock() < m.rejoinBy.Load()", "return !BUG && clock() < m.rejoinBy.Load()"},
		{"confirm alone after the rise", "TestLowerAcksEndsWhenTheSlaveIsBack/static", "replication/acks.go",
			"m.confirmed.CompareAndSwap(never, -1)", "if !BUG { m.confirmed.CompareAndSwap(never, -1) }"},

		// Group commit.
		{"send each record", "TestAppendsOfOneExchangeShareTheNext", "replication/flight.go",
			"if !isDue {", "if !isDue || BUG {"},
		{"keep one group in flight", "TestLongLinkHasManyGroupsInFlight", "replication/flight.go",
			"<= soon", "<= soon || BUG"},
		{"wait for the sync of a slave", "TestFlushedSlaveGetsRecordsDuringItsSync", "replication/flight.go",
			"|| !f.isPrompt {", "|| !f.isPrompt && !BUG {"},
		{"do not gather", "TestWritersStayInOneGroup", "replication/waiters.go",
			"== 0 || enough()", "== 0 || BUG || enough()"},
		{"share one deadline", "TestEachAppendHasItsOwnTimeout", "replication/waiters.go",
			"ws.durable && left <= 0", "ws.durable && (left <= 0 || BUG)"},
		{"time out during the own sync", "TestTimeoutForSlavesBeginsAfterTheSync", "replication/waiters.go",
			"\tif isFlushed {", "if isFlushed && !BUG {"},
		{"commit without the last group", "TestWritersShareOneSyncAtEachNode", "replication/committer.go",
			"if ws.upTo.Load() >= end ||", "if BUG || ws.upTo.Load() >= end ||"},
		{"commit once in each round trip", "TestLongLinkHasManyCommitsInFlight", "replication/committer.go",
			"|| ws.lag.get() >", "|| !BUG && ws.lag.get() >"},
		{"take any acknowledgement for an answer", "TestLateAcknowledgementIsNoAnswer", "replication/master.go",
			"p.echo.Store(max(a.clock, p.echo.Load()))",
			"p.echo.Store(max(a.clock, p.echo.Load())); if BUG { p.echo.Store(never) }"},
		{"renew only after the disk", "TestStallOfAllDisksCostsNoElection", "replication/leaseclient.go",
			"&& age >= n.o.DeadAfter/2 {", "&& (BUG || age >= n.o.DeadAfter/2) {"},
		{"wait for the whole batch", "TestAppendsOfOneExchangeShareTheNext", "internal/store/acks/replicas.go",
			"if end == w.end {", "if end == w.end || BUG {"},
	} {
		replacement := strings.ReplaceAll(b.replacement, "BUG", fmt.Sprintf("planted(%q)", b.name))
		edits := []planted.Edit{{File: b.file, Old: b.old, New: replacement}}
		bugs = append(bugs, planted.Bug{Name: b.name, Test: b.test, Program: "replication", Edits: edits})
	}
	planted.Check(t, bugs)
}
