package cluster_test

import (
	"slices"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/bubble"
)

func TestEachNodeTakesAppendsFromTheFirstStartOn(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := newPeers(t, 3).open()
		want := slices.Concat(all[0].send("a", 3), all[1].send("b", 3), all[2].send("c", 3))
		for _, p := range all {
			p.has(want...)
			if acks := p.Replication().Acks(); acks != 1 {
				t.Errorf("appends wait for %d slaves", acks)
			}
		}
	})
}
