package node_test

import (
	"testing"

	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func TestNewGroupOfATrimmedTopicCommitsFromItsFirstPull(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a", trimsConsumed).open()
		m.put(0, "old", 9)
		m.pull(3)
		m.pull(6) // ahead of its commits
		m.retainsFrom(0)
		isRefusedAt(t, m.putResults(step(6, 9), "early"), 0)
		storetest.Must(t, m.putResults(step(3, 6), "first"))
		m.hasOffset(6)

		storetest.Must(t, m.Reset(topic, group, 0, 0))
		m.pull(0)
		isRefusedAt(t, m.putResults(step(3, 6), "twin"), 0)
		m.hasResults("first")
	})
}

func TestGroupThatAFailOverHasLostStoresItsResultsAgain(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t, trimsConsumed)
		a.put(0, "old", 9)
		b.follows(a)
		b.close()
		storetest.Must(t, a.putResults(step(0, 3), "lost"))
		a.close()
		storetest.Must(t, b.open().Promote(t.Context(), true))
		waitfor.Call(t, "the master", b.Ready)
		b.pull(3)
		isRefusedAt(t, b.putResults(step(3, 6), "second"), 0)
	})
}
