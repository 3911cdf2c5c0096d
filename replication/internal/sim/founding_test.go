package sim

import (
	"math/rand/v2"
	"testing"

	"github.com/warmlog/warmlog/replication/internal/core"
)

// The rule for a first leader must not demand records that a fault takes from a node before it starts.
func TestNodeStartsWithTheDiskThatAFirstLeaderMustCover(t *testing.T) {
	const unsynced = 1000
	w := &world{rand: rand.New(rand.NewPCG(1, 0)), bearers: map[core.Member]*node{}}
	w.totals.Reached, w.oracle.isRead, w.oracle.losers = map[Rare]int64{}, map[int]bool{}, map[int]uint8{}
	w.elected, w.usual = true, settings{deadAfter: deadAfter}
	n := newNode(w, 0)
	w.nodes = []*node{n}
	n.append(make([]record, unsynced))
	n.unmounted = true

	expected := n.nextDisk()
	if n.start(false); n.end() != expected.end() || n.end() == unsynced {
		t.Errorf("the node starts with %d of %d records, and the rule expects %d", n.end(), unsynced, expected.end())
	}
}
