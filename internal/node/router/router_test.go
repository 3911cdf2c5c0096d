package router

import (
	"testing"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/routing"
)

// Package routing has its own constants for the statuses of pulls, with the same values as getmessage.
func TestRoutingHasTheStatusesOfPulls(t *testing.T) {
	for of, to := range map[getmessage.Status]routing.Status{
		getmessage.Found:               routing.Found,
		getmessage.NoMatchedMessage:    routing.NoMatchedMessage,
		getmessage.MessageWasRemoving:  routing.MessageWasRemoving,
		getmessage.OffsetFoundNull:     routing.OffsetFoundNull,
		getmessage.OffsetOverflowBadly: routing.OffsetOverflowBadly,
		getmessage.OffsetOverflowOne:   routing.OffsetOverflowOne,
		getmessage.OffsetTooSmall:      routing.OffsetTooSmall,
		getmessage.NoMatchedLogicQueue: routing.NoMatchedLogicQueue,
		getmessage.NoMessageInQueue:    routing.NoMessageInQueue,
	} {
		if routing.Status(of) != to {
			t.Errorf("%v is %d, and %d in routing", of, of, to)
		}
	}
}

func TestDifferentNamesHaveDifferentIDs(t *testing.T) {
	if ID("broker-0") != routing.MasterID || ID(BrokerName(17)) != 17 {
		t.Errorf("the chosen ids are %d and %d", ID("broker-0"), ID(BrokerName(17)))
	}
	seen := map[int64]bool{}
	for _, name := range []string{"a", "b", "", "broker-", "broker-017", "broker-+17", "broker--1", "192.0.2.1:8080"} {
		id := ID(name)
		if id <= spareID || seen[id] {
			t.Errorf("%q has the id %d", name, id)
		}
		seen[id] = true
	}
}

func TestInvalidInfoIsRefused(t *testing.T) {
	var r Router
	if err := r.receiveInfo(replication.Document{Name: "about/2", Data: []byte(`{"name":"b"}`)}); err != nil {
		t.Fatal(err)
	}
	if info := r.Known()[2]; info.Name != "b" {
		t.Errorf("the Info is %+v", info)
	}
	for name, data := range map[string]string{"about/x": "{}", "about/3": "{"} {
		if r.receiveInfo(replication.Document{Name: name, Data: []byte(data)}) == nil || len(r.Known()) != 1 {
			t.Errorf("%s is accepted with %s", name, data)
		}
	}
}

func TestForeignSlavesOfAHostHaveTheLowestEndOfItsConnections(t *testing.T) {
	var r Router
	r.SetForeign(map[int64]Info{1: {Host: "192.0.2.1"}, 2: {Host: "192.0.2.1"}})
	info := r.Known()[1]
	connections := []replication.Other{
		{Name: "192.0.2.2:1", Connected: true, Written: 10},
		{Name: "192.0.2.1:1", Connected: true, Written: 900},
		{Name: "192.0.2.1:2", Connected: true, Written: 500},
	}
	if end, connected := info.foreignEnd(connections); end != 500 || !connected {
		t.Errorf("the end is %d, connected %v", end, connected)
	}
	if _, connected := info.foreignEnd(connections[:2]); connected {
		t.Error("the slave counts as connected, although either of the two may be missing")
	}
}

func TestNextRecordWithAndWithoutALookup(t *testing.T) {
	const end = 10_000
	for want, batch := range map[int64]*getmessage.Batch{
		end:   {NextOffset: 9, MaxOffset: 9, Decision: getmessage.Decision{Diff: 300}},
		4_000: {NextOffset: 5, MaxOffset: 9, Decision: getmessage.Decision{Diff: 7_000, From: 4_000}},
		3_000: {NextOffset: 5, MaxOffset: 9, Decision: getmessage.Decision{Diff: 7_000}},
	} {
		if got := nextRecord(batch, end); got != want {
			t.Errorf("the next record is at %d, want %d", got, want)
		}
	}
}
