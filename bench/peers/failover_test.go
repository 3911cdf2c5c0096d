package main

import (
	"os"
	"syscall"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	becomeReplica()
	os.Exit(m.Run())
}

func TestAppendsGoOnAfterAFault(t *testing.T) {
	for _, c := range []fault{
		{"leader killed", theLeader, syscall.SIGKILL},
		{"leader hangs", theLeader, syscall.SIGSTOP},
		{"leader terminated", theLeader, syscall.SIGTERM},
		{"coordinator hangs", coordinatingFollower, syscall.SIGSTOP},
	} {
		var atLeast time.Duration
		if c.target == theLeader && c.signal == syscall.SIGSTOP {
			// Only a timeout reveals this fault. A shorter pause would be that between ordinary appends.
			atLeast = time.Second / 2
		}
		for _, s := range subjects {
			if s.openReplica == nil {
				continue
			}
			t.Run(s.name+" "+c.name, func(t *testing.T) {
				t.Parallel()
				b := bench{dir: t.TempDir(), rest: defaultRest}
				rounds, err := b.outages(c)(s)
				if err != nil {
					t.Fatal(err)
				}
				if o := rounds[0]; o.pause <= atLeast || o.acknowledged < 2*recoveredAfter || o.lost > 0 {
					t.Errorf("the outage is %+v", o)
				}
			})
		}
	}
}

func TestFaultHitsOnlyItsTarget(t *testing.T) {
	leader, coordinator := replicaState{Leads: true, Whole: true}, replicaState{Coordinates: true}
	r, err := rolesOf([]replicaState{coordinator, {}, leader})
	if err != nil {
		t.Fatal(err)
	}
	for want, target := range []target{coordinatingFollower, plainFollower, theLeader} {
		if got, found := r.find(target); got != want || !found {
			t.Errorf("target %d is process %d (found: %v), want %d", target, got, found, want)
		}
	}
	if _, found := (roles{1, 1}).find(coordinatingFollower); found {
		t.Error("the leader counts as a coordinating follower")
	}
	for _, states := range [][]replicaState{
		{leader, {}, {}}, {coordinator, {}, {}}, {leader, leader, coordinator}, {leader, coordinator, coordinator},
		{{Leads: true}, coordinator, {}},
	} {
		if _, err := rolesOf(states); err == nil {
			t.Errorf("%+v counts as a whole cluster", states)
		}
	}
}

func TestLedgerFindsPausesFailuresAndLosses(t *testing.T) {
	var l ledger
	l.note(appendResult{Number: 1, Ended: time.Unix(0, 0), Error: "before the fault"})
	l.noteFault(time.Unix(60, 1))
	l.note(appendResult{Number: 3, Ended: time.Unix(61, 0), Error: "first"})
	l.note(appendResult{Number: 4, Ended: time.Unix(62, 0), Error: "second"})
	l.note(appendResult{Number: 5, Ended: time.Unix(63, 0), Omitted: 7})
	l.note(appendResult{Number: 2, Ended: time.Unix(60, 0), Took: time.Minute}) // a late report
	want := outage{pause: 3 * time.Second, acknowledged: 9, failed: 2, lost: 1, doubled: 1, firstError: "first"}
	if got := l.outage([]int{5, 5, 3}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	l.note(appendResult{Number: 6, Ended: time.Unix(64, 0), Took: 4 * time.Second})
	if got := l.outage(nil).pause; got != 4*time.Second {
		t.Errorf("the pause is %v, although one writer has waited for 4s", got)
	}
}

func TestRowOfAFaultSumsUpItsRounds(t *testing.T) {
	rounds := []outage{
		{pause: time.Second, acknowledged: 10, failed: 2},
		{pause: 5 * time.Second, acknowledged: 20, lost: 1},
		{pause: 2 * time.Second, acknowledged: 30, failed: 1, roles: roles{0, 1}},
	}
	for target, want := range map[target]string{
		plainFollower: "2 s | 5 s | 3 | 60 | 1 | 2 of 3",
		theLeader:     "2 s | 5 s | – | 60 | 1 | 2 of 3",
	} {
		if got := (fault{target: target}).cells(rounds); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
