package replication

import (
	"crypto/rand"

	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// epochs are those of one log, in ascending order.
type epochs = core.Epochs

// never is a physical offset above all others.
const never = core.Never

// randomID returns at least 128 random bits as text.
func randomID() string { return rand.Text() }

// Epoch returns the number of the current epoch, which is a part of the log. A new one begins when another node becomes
// the master, or when a master continues although it may have lost messages.
func (n *Node) Epoch() int64 { return n.state.get().Epochs.Last().Number }

// maxHistory is the number of epochs that newestEpochs returns.
const maxHistory = 32

// newestEpochs returns the end of the log's history. The caller must not change it.
func (n *Node) newestEpochs() positions.History {
	state := n.state.get()
	if known := n.history.Load(); known != nil && known.state == state {
		return known.epochs
	}
	h := &knownHistory{state: state}
	for _, e := range state.Epochs[max(0, len(state.Epochs)-maxHistory):] {
		h.epochs = append(h.epochs, positions.Epoch{Number: e.Number, Start: e.Start, ID: e.ID})
	}
	n.history.Store(h)
	return h.epochs
}

// knownHistory is the result of History for a state. Each pull asks for it.
type knownHistory struct {
	state  *core.State
	epochs positions.History
}
