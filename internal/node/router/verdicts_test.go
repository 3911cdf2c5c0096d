package router

import (
	"encoding/json"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/routing"
)

var start = time.Unix(1_000_000_000, 0)

func TestConsumerIsActiveUntilAfterItsLongPoll(t *testing.T) {
	v := newVerdicts(start)
	answered, waiting, left := keyOf("g", "t", 0), keyOf("g", "t", 1), keyOf("g", "t", 2)
	v.put(answered, 0, Resident, time.Time{})
	v.put(waiting, 0, Resident, start.Add(time.Hour))
	v.put(left, 0, Resident, start.Add(time.Hour))
	v.abandon(left)
	for _, c := range []struct {
		after time.Duration
		want  [3]bool
	}{
		{activeFor - time.Second, [3]bool{true, true, false}},
		{activeFor, [3]bool{false, true, false}},
		{time.Hour + activeFor, [3]bool{}},
	} {
		v.tick(start.Add(c.after))
		v.renewReport()
		for i, key := range []queueKey{answered, waiting, left} {
			own, reported := v.get(key).is(masterKeeps), findNote(v.report().Notes, key).is(masterKeeps)
			if own != c.want[i] || reported != c.want[i] {
				t.Errorf("after %v, queue %d is active: %v, in the report: %v", c.after, i, own, reported)
			}
		}
	}
}

func TestTableHasRoomForTenThousandGroups(t *testing.T) {
	v := newVerdicts(start)
	const groups, queues = 10_000, 4
	for i := range verdictBuckets * verdictWays { // of consumers that have left
		v.put(queueKey(i)<<noteKeyShift|queueKey(i%verdictBuckets), 0, Resident, time.Time{})
	}
	v.tick(start.Add(time.Minute))
	var consumers sync.WaitGroup
	for queue := range int32(queues) {
		consumers.Go(func() {
			for i := range groups {
				v.put(keyOf(fmt.Sprint("g", i), "t", queue), 0, Resident, time.Time{})
			}
		})
	}
	consumers.Wait()
	late := keyOf("late", "t", 0)
	v.put(late, 1, OnDisk, time.Time{})
	lost := 0
	for i := range groups * queues {
		if !v.get(keyOf(fmt.Sprint("g", i/queues), "t", int32(i%queues))).is(masterKeeps) {
			lost++
		}
	}
	if lost > groups*queues/1000 {
		t.Errorf("%d verdicts are lost", lost)
	}
	v.renewReport()
	report := v.report()
	text, _ := json.Marshal(report)
	if !report.Partial || len(text) > 48<<10 || findNote(report.Notes, late).reason() != OnDisk {
		t.Errorf("the report has %d bytes, partial: %v, %x", len(text), report.Partial, findNote(report.Notes, late))
	}
}

func TestMasterGivesTheReasonOfItsRules(t *testing.T) {
	const end = 100 << 20
	able := routing.Peer{ID: 1, Alive: true, Readable: true, End: end}
	for want, change := range map[Reason]func(*routed, *getmessage.Decision){
		OnDisk:          func(*routed, *getmessage.Decision) {},
		BeyondThreshold: func(_ *routed, d *getmessage.Decision) { d.Reason = getmessage.BeyondThreshold },
		Resident:        func(c *routed, _ *getmessage.Decision) { c.pull.Suggest = false },
		WithinThreshold: func(c *routed, d *getmessage.Decision) {
			c.pull.Suggest, d.Policy = false, getmessage.Distance
		},
		SlaveReadOff:   func(c *routed, _ *getmessage.Decision) { c.self.SlaveRead = false },
		GroupStays:     func(c *routed, _ *getmessage.Decision) { c.group.WhenSlow = routing.MasterID },
		NoSlave:        func(c *routed, _ *getmessage.Decision) { c.peers = nil },
		SlavesRefuse:   func(c *routed, _ *getmessage.Decision) { c.peers[0].Readable = false },
		SlavesLack:     func(c *routed, _ *getmessage.Decision) { c.peers[0].Start = end / 2 },
		LittleLeft:     func(c *routed, _ *getmessage.Decision) { c.pull.Next = end - 1000 },
		NothingMatched: func(c *routed, _ *getmessage.Decision) { c.pull.Status = routing.NoMatchedMessage },
		Starting:       func(c *routed, _ *getmessage.Decision) { c.self.Slave = true },
	} {
		c := routed{
			self:  routing.Broker{SlaveRead: true, ReturnBelow: 1 << 20},
			group: routing.Group{WhenSlow: routing.AnySlave},
			pull:  routing.Pull{Suggest: true, End: end}, peers: []routing.Peer{able},
		}
		d := getmessage.Decision{Reason: getmessage.NextOnDisk}
		change(&c, &d)
		c.answer = routing.Rules(0).Answer(c.self, c.group, c.pull, routing.Reader{}, c.peers)
		got := c.masterReason(&d)
		if sent := c.answer.Broker != routing.MasterID; got != want || sent != (got.effect() == masterSends) {
			t.Errorf("the reason for %+v is %v, want %v", c.answer, got, want)
		}
	}
}

func TestRouteCombinesTheReports(t *testing.T) {
	key := keyOf("g", "t", 0)
	of := func(next int64, reason Reason, flags note) *Report {
		return &Report{Notes: []note{newNote(key, next, reason) | flags}}
	}
	longAgo := of(1, OnDisk, noteIdle)
	for name, c := range map[string]struct {
		master, slave *Report
		want          Route
	}{
		"just sent":         {of(1, OnDisk, 0), &Report{}, Route{"s", true, OnDisk, false}},
		"only at the slave": {longAgo, of(1, Backlog, 0), Route{"s", true, OnDisk, false}},
		"stopped there":     {longAgo, &Report{}, Route{Reason: NoPulls}},
		"silent slave":      {longAgo, nil, Route{"s", true, OnDisk, true}},
		"returning":         {longAgo, of(0, CaughtUp, 0), Route{"m", false, CaughtUp, false}},
		"restarted client":  {of(0, Resident, 0), of(1, Backlog, 0), Route{"m", false, Resident, false}},
		"restarted master":  {&Report{}, of(1, Backlog, 0), Route{"s", true, Backlog, false}},
		"dead slave":        {of(2, OnDisk, 0), &Report{}, Route{Reason: SlaveGone}},
		"silent master":     {nil, &Report{}, Route{Reason: Unreported}},
		"later release":     {of(0, 127, 0), of(1, 127, 0), Route{Reason: NoPulls}},
	} {
		routes := Routes{witness{name: "m", report: c.master}, []witness{{name: "s", id: 1, report: c.slave}}}
		if got := routes.Of("g", "t", 0); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

// BenchmarkVerdict shows what the verdict adds to a pull.
func BenchmarkVerdict(b *testing.B) {
	v, id := newVerdicts(start), PullID{Group: "billing", Topic: "orders"}
	b.ReportAllocs()
	for b.Loop() {
		v.put(id.key(), 0, Resident, time.Time{})
	}
}
