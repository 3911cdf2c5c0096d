package router

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog/replication"
)

func TestSlaveCountsAsRunningWhileItMayReconnect(t *testing.T) {
	now := time.Unix(1e9, 0)
	e := expiries{connected: map[string]time.Time{}}
	e.refresh(now, false, nil)
	if !e.mayReturn(now.Add(time.Second), "b") {
		t.Error("a new master does not wait for its slaves")
	}
	now = now.Add(time.Hour)
	e.refresh(now, true, []replication.Other{{Name: "b"}})
	if soon := now.Add(time.Second); !e.mayReturn(soon, "b") || e.mayReturn(soon, "c") {
		t.Error("the master does not wait for the slave that was connected, and only for that one")
	}
	if e.mayReturn(now.Add(reconnectGrace), "b") {
		t.Error("the master waits for ever")
	}
}

func TestMasterGivesUpOnAKeeperThatAConsumerDoesNotReach(t *testing.T) {
	for name, row := range map[string]struct {
		pause          time.Duration
		served, inVain bool
	}{
		"it returns at once":      {time.Second, false, true},
		"it reads the same again": {time.Second, true, false},
		"it pulls rarely":         {2 * activeFor, false, false},
	} {
		began := time.Unix(1e9, 0)
		e := expiries{sent: map[PullID]repeats{}}
		for waited := time.Duration(0); waited < 2*maxDetour; waited += row.pause {
			e.refresh(began.Add(waited), true, nil)
			got := e.isInVain(began.Add(waited), PullID{Group: "billing"}, row.served)
			if got != (row.inVain && waited >= maxDetour) {
				t.Fatalf("%s: in vain after %v: %v", name, waited, got)
			}
		}
	}
}
