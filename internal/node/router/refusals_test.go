package router

import (
	"net/netip"
	"slices"
	"strconv"
	"testing"
	"time"
)

func TestRefusalAppliesToOneHostUntilItsQueueIsServed(t *testing.T) {
	pull := func(client string, queue int32) PullID {
		return PullID{Client: netip.MustParseAddrPort(client), Group: "billing", Topic: "Orders", Queue: queue}
	}
	refused, otherQueue, otherHost := pull("192.0.2.1:1", 0), pull("192.0.2.1:2", 1), pull("192.0.2.2:1", 0)
	var r refusals
	r.add(refused, time.Hour)
	r.expire(time.Now())
	r.remove(otherQueue)
	if !slices.Contains(r.consumers(), otherQueue.consumer()) {
		t.Error("the refusal does not apply to another queue and connection of the host")
	}
	if slices.Contains(r.consumers(), otherHost.consumer()) {
		t.Error("the refusal applies to another host")
	}
	r.remove(refused)
	if slices.Contains(r.consumers(), refused.consumer()) {
		t.Error("the refusal remains after its queue was served")
	}
}

func TestRefusalsAreLimited(t *testing.T) {
	var r refusals
	for i := range 2 * maxRefusals {
		r.add(PullID{Group: strconv.Itoa(i)}, time.Hour)
	}
	if n := len(r.consumers()); n != maxRefusals {
		t.Errorf("%d refusals, want %d", n, maxRefusals)
	}
}
