package snapshot

import (
	"encoding/json"

	"github.com/warmlog/warmlog/internal/files/layout"
)

// Origin reports whether a store was made as a snapshot. It also returns the epochs that the log of its source had, in
// the format of package replication, or nil if they are unknown. They tell to which group a restored snapshot belongs.
// They are unknown if the log, which ends at a physical offset, has got records since.
func Origin(s layout.Store, end int64) (epochs json.RawMessage, isSnapshot bool) {
	var m marker
	err := markerFile(s).Read(&m)
	if end > m.End {
		m.Epochs = nil
	}
	return m.Epochs, err == nil
}

// readEpochs returns the epochs of a log that ends at a physical offset, or nil if they are unknown. A snapshot is
// usable without them. A restored snapshot has those of its origin, until it has followed a master.
func readEpochs(s layout.Store, end int64) json.RawMessage {
	var state struct {
		Epochs json.RawMessage `json:"epochs"`
	}
	var list []json.RawMessage
	err := s.ReplicationFile(errMarker).Read(&state)
	if err == nil && json.Unmarshal(state.Epochs, &list) == nil && len(list) > 0 {
		return state.Epochs
	}
	inherited, _ := Origin(s, end)
	return inherited
}

// IsUnchanged reports whether a store is a snapshot whose log, which ends at a physical offset, has got no records
// since.
func IsUnchanged(s layout.Store, end int64) bool {
	var m marker
	return markerFile(s).Read(&m) == nil && end <= m.End
}
