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
