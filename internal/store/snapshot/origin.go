package snapshot

import (
	"encoding/json"

	"github.com/warmlog/warmlog/internal/files/layout"
)

// Origin reports whether a store was made as a snapshot. It also returns the epochs that the log of its source had, in
// the format of package replication, or nil if they are unknown. They tell to which group a restored snapshot belongs.
func Origin(s layout.Store) (epochs json.RawMessage, isSnapshot bool) {
	var m marker
	err := markerFile(s).Read(&m)
	return m.Epochs, err == nil
}

// readEpochs returns the epochs of a store's log, or nil if they are unknown. A snapshot is usable without them.
func readEpochs(s layout.Store) json.RawMessage {
	var state struct {
		Epochs json.RawMessage `json:"epochs"`
	}
	if (layout.Sealed{Path: s.Replication(), Name: "state", Kind: errMarker}).Read(&state) != nil {
		return nil
	}
	return state.Epochs
}
