package routing_test

import (
	"testing"

	"github.com/warmlog/warmlog/internal/testing/allocs"
	"github.com/warmlog/warmlog/routing"
)

func TestDeprecatedFieldsDecideWhereTheirSuccessorsAreZero(t *testing.T) {
	pull := routing.Pull{Status: routing.Found, Suggest: true, Next: 100, End: 1000}
	for name, row := range map[string]struct {
		self routing.Broker
		peer routing.Peer
		want int64
	}{
		"Holds and Little":  {routing.Broker{Little: 10}, routing.Peer{Holds: 1000}, 2},
		"without Little":    {routing.Broker{}, routing.Peer{Holds: 1000}, 0},
		"From is too high":  {routing.Broker{Little: 10}, routing.Peer{From: 200, Holds: 1000}, 0},
		"the peer's Little": {routing.Broker{Little: 10}, routing.Peer{Holds: 1000, Little: 500}, 0},
		"End wins":          {routing.Broker{Little: 10}, routing.Peer{Holds: 1000, End: 50}, 0},
		"Start wins":        {routing.Broker{Little: 10}, routing.Peer{From: 200, Start: 50, End: 1000}, 2},
		"ReturnBelow wins":  {routing.Broker{Little: 10, ReturnBelow: 500}, routing.Peer{End: 1000}, 0},
		"the peer's wins":   {routing.Broker{Little: 10}, routing.Peer{End: 1000, Little: 500, ReturnBelow: 1}, 2},
	} {
		row.self.SlaveRead = true
		row.peer.ID, row.peer.Alive, row.peer.Readable = 2, true, true
		peers := []routing.Peer{row.peer}
		a := routing.Rules(0).Answer(row.self, routing.Group{WhenSlow: routing.AnySlave}, pull, routing.Reader{}, peers)
		if a.Broker != row.want {
			t.Errorf("%s: broker %d, want %d", name, a.Broker, row.want)
		}
		if peers[0] != row.peer {
			t.Errorf("%s: the caller's peer was changed to %+v", name, peers[0])
		}
	}
}

func TestAnswerWithoutDeprecatedFieldsAllocatesNothing(t *testing.T) {
	allocations := allocs.PerCall(t, func() {
		peers := [...]routing.Peer{{ID: routing.MasterID, Alive: true, End: 1000}}
		self := routing.Broker{ID: 1, Slave: true, SlaveRead: true}
		routing.Rules(0).Answer(self, routing.Group{}, routing.Pull{}, routing.Reader{}, peers[:])
	}).Objects
	if allocations != 0 {
		t.Errorf("%v allocations", allocations)
	}
}
