package replication_test

import (
	"errors"
	"testing"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/replication"
)

// A second node of a store would change the role that the first one relies on.
func TestStartRefusesAStoreThatHasANode(t *testing.T) {
	master := start(t, t.TempDir(), masterOptions(replication.Options{}))
	awaitReady(t, master)
	master.fill(0, 3)
	other := start(t, t.TempDir(), masterOptions(replication.Options{Name: "other"}))
	follow := slaveOf(other, "second")
	refused := func(when string) {
		t.Helper()
		for _, o := range []replication.Options{follow, masterOptions(replication.Options{})} {
			if _, err := replication.Start(master.store, o); !errors.Is(err, replication.ErrStarted) {
				t.Fatalf("%s: %v", when, err)
			}
		}
		if role := master.store.Role(); role != getmessage.Master {
			t.Fatalf("%s: the store has role %d", when, role)
		}
	}
	refused("the first node runs")
	master.fill(3, 3)

	first := master.node
	must(t, first.Close())
	if _, err := replication.Start(master.store, replication.Options{Name: "second", Listen: "no address"}); err == nil || errors.Is(err, replication.ErrStarted) {
		t.Fatalf("a node that cannot listen: %v", err)
	}
	var err error
	master.node, err = replication.Start(master.store, masterOptions(replication.Options{}))
	must(t, err)
	awaitReady(t, master)
	must(t, first.Close())
	refused("the first node is closed twice, and a second one runs")
	master.fill(6, 3)
}
