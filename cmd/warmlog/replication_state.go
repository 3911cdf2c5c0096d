package main

import (
	"errors"
	"io/fs"

	"github.com/warmlog/warmlog/internal/files/kinds"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/positions"
)

// replicationState is what the commands for a stopped store need of State in replication/internal/core.
type replicationState struct {
	Epochs  positions.History `json:"epochs"`
	Own     string            `json:"own"`
	Elected bool              `json:"elected"`
	Slaves  map[string]string `json:"slaves"`
	Leader  *struct{}         `json:"leader"`
	Policy  struct {
		Acks int `json:"acks"`
	} `json:"policy"`
}

var errReplicationState = kinds.New("bad-replication", "the state of replication cannot be read")

// readReplication returns the saved state of replication, which is empty if no node has used the store.
func readReplication(dir string) (state replicationState, err error) {
	file := layout.Sealed{Path: layout.Store(dir).Replication(), Name: "state", Kind: errReplicationState}
	if err := file.Read(&state); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return state, err
	}
	return state, nil
}
