package replication_test

import (
	"os"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// The log has the segments 0 to 3 of ten minutes ago, and then the segments 4 to 8, of which the last one has one
// message.
func TestEmptyNodeCopiesWhatItsLimitsKeep(t *testing.T) {
	long.WithoutRace(t)
	type limits = warmlog.Retention
	const day = 24 * time.Hour
	keepsUnread := limits{MaxBytes: groupSegment, KeepUnread: true, Readers: readsEventsFrom(9)}
	for name, row := range map[string]struct {
		limits, ofSource limits
		clockAhead       time.Duration
		window           time.Duration
		first            int64 // segment
		isExact          bool  // retention keeps all of the copy
	}{
		"no limit":              {},
		"size":                  {limits: limits{MaxBytes: 2 * groupSegment}, first: 5, isExact: true},
		"disk":                  {limits: limits{DeleteAbove: 1}, first: 8},
		"a disk with room":      {limits: limits{DeleteAbove: 100}},
		"age":                   {limits: limits{MaxAge: 5 * time.Minute}, first: 3, isExact: true},
		"a clock that is ahead": {limits: limits{MaxAge: day}, clockAhead: 2 * day},
		"a longer age of a topic": {
			limits: limits{MaxAge: 5 * time.Minute, TopicMaxAge: map[string]time.Duration{"events": day}},
		},
		"the window of keys": {limits: limits{MaxBytes: groupSegment}, window: 5 * time.Minute, first: 3},
		"unread messages": {
			limits: keepsUnread, ofSource: limits{KeepUnread: true, Readers: readsEventsFrom(9)},
			first: 2, isExact: true,
		},
		"unknown groups": {limits: keepsUnread},
	} {
		row.limits.Interval = day
		for role, index := range map[string]int{"master": 0, "slave": 1} {
			t.Run(name+", "+role, inBubble(func(t *testing.T) {
				master, slave := newHistoryPair(t, limits{})
				g := master.g
				storetest.Append(t, master.store, quietTopic, 0, 0, quietEnd)
				time.Sleep(10 * time.Minute)
				master.appendSegments("events", 5)
				g.converge(master, slave)

				empty, source := g.members[index], g.members[1-index]
				source.limit(row.ofSource)
				empty.stop()
				must(t, os.RemoveAll(empty.dir))
				empty.retention, empty.clockAhead, g.deduplication.Window = row.limits, row.clockAhead, row.window
				empty.start()
				g.converge(master, slave)
				if begin := parts.Of(empty.store).Ends().Min; begin != row.first*groupSegment {
					t.Errorf("the log begins at %d, want segment %d", begin, row.first)
				}
				if begin := empty.retain(); begin != row.first*groupSegment && row.isExact {
					t.Errorf("retention makes the log begin at %d", begin)
				}
				if end, err := empty.store.QueueEnd(t.Context(), quietTopic, 0); end != quietEnd {
					t.Errorf("a queue of the old part ends at %d: %v", end, err)
				}
				g.confirm(1)
			}))
		}
	}
}
