package transaction

import (
	"errors"
	"testing"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/replication"
)

// Unlike pops, checks stop without slaves. They would otherwise run out while no commit can be appended.
func TestChecksDoNotCountWithoutSlaves(t *testing.T) {
	f := start(t, Settings{})
	f.begin("a")
	parts.Of(f.store).SetReplicas(func() error { return replication.ErrTooFew }, nil, nil)
	f.seconds.Add(60)
	if _, err := f.checkDue(t.Context()); !errors.Is(err, replication.ErrTooFew) {
		t.Errorf("the round of checks ends with %v", err)
	}
	if at, err := f.group.Position(t.Context(), protocol.HalfTopic, 0); at.Next > 0 || err != nil {
		t.Errorf("the half message is leased: %+v, %v", at, err)
	}
}
