package node_test

import (
	"testing"

	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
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
