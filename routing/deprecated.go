package routing

import (
	"cmp"
	"slices"
)

// moveDeprecated moves the deprecated field to its successor.
func (b *Broker) moveDeprecated() { b.ReturnBelow = cmp.Or(b.ReturnBelow, b.Little) }

// movedDeprecated returns the peers with their deprecated fields moved to the successors. It copies the caller's slice
// only if one of these fields is set.
func movedDeprecated(peers []Peer) []Peer {
	if !slices.ContainsFunc(peers, func(p Peer) bool { return p.From != 0 || p.Holds != 0 || p.Little != 0 }) {
		return peers
	}
	moved := slices.Clone(peers)
	for i := range moved {
		p := &moved[i]
		p.Start = cmp.Or(p.Start, p.From)
		p.End = cmp.Or(p.End, p.Holds)
		p.ReturnBelow = cmp.Or(p.ReturnBelow, p.Little)
	}
	return moved
}
