package core

import (
	"cmp"
	"math"
	"slices"
)

// Epoch is a part of the log that one master has written without a loss in between. It ends where the next one begins.
// One begins with each term, when a master starts without having compared its log with all known nodes, when it removes
// an incomplete batch, and when it changes the number of slaves that confirm a record.
// A saved epoch may lack the fields after ID.
type Epoch struct {
	Number int64  `json:"number"`
	Start  int64  `json:"start"` // physical offset
	ID     string `json:"id"`    // unique: two masters may use the same number
	// Term is the number of the term in which it began; 0: unknown.
	Term int64 `json:"term,omitempty"`
	// Forced is set if an operator has accepted the loss of the records that it replaces.
	Forced bool `json:"forced,omitempty"`
	// Lossless is set if no node can show consumers a record that this log lacks: see lossless.go.
	Lossless bool `json:"lossless,omitempty"`
}

// Is reports whether two values describe the same epoch.
func (e Epoch) Is(other Epoch) bool {
	return e.Start == other.Start && e.Number == other.Number && e.ID == other.ID
}

// After reports whether an epoch replaces another one. The term counts first, because a master that restarts alone
// raises its number without the authority of a promotion.
func (e Epoch) After(other Epoch) bool {
	if e.Term != other.Term && e.Term > 0 && other.Term > 0 {
		return e.Term > other.Term
	}
	return cmp.Or(cmp.Compare(e.Number, other.Number), cmp.Compare(e.ID, other.ID)) > 0
}

// Epochs are those of one log, in ascending order. The log below the first one is an epoch without an ID, which only
// checksums can compare. A list is replaced, and never changed.
type Epochs []Epoch

// maxEpochs are remembered. A slave that was away for longer is copied again.
const maxEpochs = 1000

// Never is a physical offset above all others.
const Never = int64(math.MaxInt64)

// begin returns the list with a new epoch, whose number it raises above the last one. Epochs without records are
// removed, except the first one: it identifies an empty log.
func (es Epochs) begin(e Epoch) Epochs {
	older := es.below(e.Start)
	if len(es) > 0 && es[0].Start == e.Start {
		older = es[:1]
	}
	for _, removed := range es[len(older):] {
		e.Forced = e.Forced || removed.Forced
	}
	e.Number = max(e.Number, es.Last().Number+1)
	es = append(slices.Clip(older), e)
	return es[max(0, len(es)-maxEpochs):]
}

// below returns the epochs that have records below a physical offset.
func (es Epochs) below(end int64) Epochs {
	for len(es) > 0 && es.Last().Start >= end {
		es = es[:len(es)-1]
	}
	return es
}

// Last returns the newest epoch.
func (es Epochs) Last() Epoch {
	if len(es) == 0 {
		return Epoch{}
	}
	return es[len(es)-1]
}

func (es Epochs) contains(e Epoch) bool { return slices.ContainsFunc(es, e.Is) }

// all returns the list, never empty, with the log below the first epoch as epoch 0.
func (es Epochs) all() Epochs {
	if len(es) > 0 && es[0].Start == 0 {
		return es
	}
	return append(Epochs{{}}, es...)
}

// end returns where the epoch at an index ends.
func (es Epochs) end(i int) int64 {
	if i+1 < len(es) {
		return es[i+1].Start
	}
	return Never
}

// Shared returns the physical offset up to which another log, which ends at end, has the history of this one, or -1 if
// they have no epoch in common. The offset can be beyond the end of this log.
func (es Epochs) Shared(other Epochs, end int64) int64 {
	ours, theirs := es.all(), other.all()
	for i := len(theirs) - 1; i >= 0; i-- {
		if theirs[i].Start >= end && end > 0 {
			continue // it has no record of it
		}
		if j := slices.IndexFunc(ours, theirs[i].Is); j >= 0 {
			return min(end, theirs.end(i), ours.end(j))
		}
	}
	return -1
}

// forcedApart reports whether an operator's force separates two logs that have the same history up to a physical
// offset.
func (es Epochs) forcedApart(other Epochs, shared int64) bool {
	onlyIn := func(one, another Epochs) bool {
		return slices.ContainsFunc(one, func(e Epoch) bool {
			return e.Forced && e.Start >= shared && !another.contains(e)
		})
	}
	return onlyIn(es, other) || onlyIn(other, es)
}
