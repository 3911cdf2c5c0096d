package store_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// The tests of this file combine several steps of the clock. Those of a single one are in wrong_clock_test.go.

// addAtWrongTime appends messages to the topic "filler" while the clock is wrong.
func addAtWrongTime(t *testing.T, s *warmlog.Store, pass func(time.Duration), offset time.Duration, n int64) {
	t.Helper()
	pass(offset)
	addKeyed(t, s, "filler", 0, n)
	pass(-offset)
}

// No store time before the fall is known that the clock has reached, so the end of the segment counts as old.
func TestSegmentStaysForMessagesOfTheRightClockWithinIt(t *testing.T) {
	t.Parallel()
	o, pass := agingOptions(time.Hour, nil)
	o.SegmentSize, o.PauseRetention = 256<<10, true
	s := storetest.Create(t, t.TempDir(), o)
	addAtWrongTime(t, s, pass, -10*day, 5)
	addKeyed(t, s, "orders", 0, 5)
	addAtWrongTime(t, s, pass, 90*day, 1)
	addAtWrongTime(t, s, pass, -5*day, 700)
	s.ResumeRetention()
	pass(time.Hour)
	retain(t, s)
	hasBounds(t, s, "orders", 0, 0, 5)
	pass(time.Second)
	retain(t, s)
	hasBounds(t, s, "orders", 0, 5, 5)
}

// The end of the segment is dated by the records before the message, which are old.
func TestLastMessageOfAClockThatWasAheadOutlastsARoll(t *testing.T) {
	t.Parallel()
	o, pass := agingOptions(6*time.Hour, map[string]time.Duration{"filler": 30 * time.Hour})
	o.PauseRetention = true
	s := storetest.Create(t, t.TempDir(), o)
	addKeyed(t, s, "orders", 0, 5)
	pass(100 * time.Hour)
	addAtWrongTime(t, s, pass, 90*day, 1)
	o.Retention.TopicMaxAge["orders"] = 0 // it keeps the segment
	must(t, s.SetRetention(o.Retention))
	s.ResumeRetention()
	retain(t, s)
	pass(30 * time.Hour)
	retain(t, s)
	hasBounds(t, s, "filler", 0, 0, 1)
	pass(time.Second)
	retain(t, s)
	hasBounds(t, s, "filler", 0, 1, 1)
}

// A clock that is behind sights the log at the second fall. That makes nothing older than the record before the first.
func TestSightingOfAClockThatWasBehindMakesNoMessageOlder(t *testing.T) {
	t.Parallel()
	o, pass := agingOptions(0, map[string]time.Duration{"filler": time.Hour})
	o.PauseRetention = true
	s := storetest.Create(t, t.TempDir(), o)
	addKeyed(t, s, "orders", 0, 5)
	addAtWrongTime(t, s, pass, -4*time.Hour, 100)
	must(t, s.Trim(t.Context(), "filler", 0, 90)) // no right time precedes the rest in its segment
	pass(90 * day)
	addKeyed(t, s, "orders", 5, 1)
	pass(-100 * day)
	addKeyed(t, s, "orders", 6, 1)
	pass(10 * day)
	s.ResumeRetention()
	retain(t, s)
	hasBounds(t, s, "filler", 0, 90, 100)
}

// The checkpoint has only the last fall. The store has no age when it is closed or killed.
func TestEachFallOfStoreTimesOutlastsTheProcess(t *testing.T) {
	t.Parallel()
	storetest.Each(t, map[string]bool{"closed": false, "killed after a check": true}, func(t *testing.T, kills bool) {
		o, pass := agingOptions(0, nil)
		o.PauseRetention = !kills
		s := storetest.Create(t, t.TempDir(), o)
		addKeyed(t, s, "orders", 0, 5)
		pass(10 * day)
		addKeyed(t, s, "orders", 5, 5)
		addAtWrongTime(t, s, pass, -day, 100)
		must(t, s.Trim(t.Context(), "filler", 0, 90)) // no right time precedes the rest in its segment
		addKeyed(t, s, "orders", 10, 5)
		pass(-day)
		addKeyed(t, s, "orders", 15, 1)
		pass(day)
		dir := s.Dir()
		if kills {
			retain(t, s)
			dir = storetest.CopyRunning(t, dir)
		}
		must(t, s.Close())
		o.PauseRetention, o.Retention.TopicMaxAge = false, map[string]time.Duration{"filler": time.Hour}
		s = storetest.Create(t, dir, o)
		retain(t, s)
		hasBounds(t, s, "filler", 0, 90, 100)
	})
}

func TestOpenReadsTheKeysBeforeSeveralStepsOfTheClock(t *testing.T) {
	t.Parallel()
	records := map[string]int64{"in the last segment": 5, "in an earlier one": 100}
	storetest.Each(t, records, func(t *testing.T, n int64) {
		o, pass := agingOptions(0, nil)
		o.Deduplication.Window, o.PauseRetention = time.Hour, true
		s := storetest.Create(t, t.TempDir(), o)
		isTaken(t, s, "charge")
		addAtWrongTime(t, s, pass, 90*day, n)
		addAtWrongTime(t, s, pass, -day, n)
		s.ResumeRetention()
		retain(t, s)
		must(t, s.Close())
		if s = storetest.Create(t, s.Dir(), o); !isTaken(t, s, "charge") {
			t.Errorf("the key is free: %+v", *s.Stats().Deduplication)
		}
	})
}

// The clock that is ahead ends the key. The one that is behind must not make the store forget that.
func TestWindowAdmitsEndedKeysAfterTheClockWasBehind(t *testing.T) {
	t.Parallel()
	o, pass := agingOptions(0, nil)
	o.Deduplication.Window = time.Hour
	s := storetest.Create(t, t.TempDir(), o)
	isTaken(t, s, "charge")
	pass(30 * day)
	hasWindow(t, s, time.Hour, false)
	pass(-31 * day)
	hasWindow(t, s, 0, true)
	pass(day + time.Minute)
	hasWindow(t, s, time.Minute, true)
	pass(time.Hour)
	hasWindow(t, s, time.Hour, false)
}

// The clock is behind, and its first correction counts as time that has passed.
func TestWindowAdmitsKeysThatEndedWhileTheClockWasBehind(t *testing.T) {
	t.Parallel()
	o, pass := agingOptions(0, nil)
	o.Deduplication.Window = time.Hour
	s := storetest.Create(t, t.TempDir(), o)
	isTaken(t, s, "charge")
	pass(-5 * time.Hour)
	addKeyed(t, s, "orders", 0, 1)
	pass(4 * time.Hour)
	hasWindow(t, s, time.Hour, false)
	pass(time.Hour + time.Minute)
	hasWindow(t, s, time.Minute, true)
}

// The checkpoint has a time from the future. The next fall must count from the last record instead.
func TestFallAfterAKillBeginsAtTheLastRecord(t *testing.T) {
	t.Parallel()
	o, pass := agingOptions(0, map[string]time.Duration{"filler": time.Hour})
	o.PauseRetention = true
	s := storetest.Create(t, t.TempDir(), o)
	pass(day)
	addKeyed(t, s, "orders", 0, 5)
	must(t, s.Dispatch(t.Context()))
	must(t, s.Checkpoint(t.Context()))
	pass(-day)
	addKeyed(t, s, "orders", 5, 5)
	s = storetest.Create(t, storetest.CopyRunning(t, s.Dir()), o)
	addAtWrongTime(t, s, pass, -day, 100)
	must(t, s.Trim(t.Context(), "filler", 0, 90)) // no right time precedes the rest in its segment
	s.ResumeRetention()
	retain(t, s)
	hasBounds(t, s, "filler", 0, 90, 100)
}
