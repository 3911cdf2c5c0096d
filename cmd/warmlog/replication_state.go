package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/kinds"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/positions"
)

// replicationState is what the commands for a stopped store need of State in replication/internal/core.
type replicationState struct {
	ID      string            `json:"id"`
	Epochs  positions.History `json:"epochs"`
	Own     string            `json:"own"`
	Foreign bool              `json:"foreign"`
	Elected bool              `json:"elected"`
	Slaves  map[string]string `json:"slaves"`
	Leader  *struct{}         `json:"leader"`
	Policy  struct {
		Acks    int `json:"acks"`
		Restore int `json:"restore"`
	} `json:"policy"`
}

var errReplicationState = kinds.New("bad-replication", "the state of replication cannot be read")

// readReplication returns the saved state of replication, which is empty if no node has used the store.
func readReplication(dir string) (state replicationState, err error) {
	file := layout.Store(dir).ReplicationFile(errReplicationState)
	if err := file.Read(&state); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return state, err
	}
	return state, nil
}

// isSlave reports whether the last node of the store has followed a master, or has waited for one.
func (s *replicationState) isSlave() bool {
	if n := len(s.Epochs); n > 0 && s.Own != "" && s.Own != s.Epochs[n-1].ID {
		return true
	}
	hasNeverLed := s.ID != "" && s.Own == "" // a RocketMQ master leaves no other trace
	return s.Leader != nil || s.Foreign || hasNeverLed
}

// refuseReplicated returns an error if the files of a store show that another one has the same log, which a change of
// this one alone would split. A broker without slaves has a state of replication, too.
func refuseReplicated(dir, change, remedy string) error {
	state, err := readReplication(dir)
	if err != nil {
		return err
	}
	hasSlaves := len(state.Slaves) > 0 || max(state.Policy.Acks, state.Policy.Restore) > 0
	if state.isSlave() || state.Elected || hasSlaves || layout.Store(dir).WasReplicated() {
		return fmt.Errorf("%s is replicated, and %s of one store can make the logs differ: %s", dir, change, remedy)
	}
	return nil
}

// openUnreplicated is openToWrite for a command that writes records without a node. See refuseReplicated.
func (a *app) openUnreplicated(
	ctx context.Context, dir string, o warmlog.Options, change, remedy string,
) (*warmlog.Store, error) {
	if err := refuseReplicated(dir, change, remedy); err != nil { // first, because Open changes files
		return nil, err
	}
	store, err := a.openToWrite(ctx, dir, o)
	if err != nil {
		return nil, err
	}
	if err := refuseReplicated(dir, change, remedy); err != nil { // the node that had the lock may have met another one
		return nil, errors.Join(err, store.Close())
	}
	return store, nil
}
