package sources

import (
	"maps"
	"slices"
)

// The table has one entry for each name, but the messages are in a store. A store can return under another name, and
// another store can appear under its name: the volume is not mounted, or the disk is new. This file matches the two by
// the ID of the store.
//
// The entry of a source stays with its store. Another store under that name gets no entry, and counts only while it
// runs. It takes the entry when it has all that the source had, or when the operator gives the source up.

// IsStore reports whether the node has the store with an ID. An unknown ID matches each store.
func (d *Description) IsStore(id string) bool { return d.ID == "" || id == "" || d.ID == id }

// peerOf returns the peer that has the name and the store of an entry, or the zero value.
func (p *Present) peerOf(e *entry) Peer {
	if peer := p.peer(e.Name); e.IsStore(peer.ID) {
		return peer
	}
	return Peer{}
}

// isSelfLocked reports whether an entry is that of this store.
func (t *Table) isSelfLocked(e *entry) bool { return e.Name == t.self && e.IsStore(t.selfID) }

// WithoutName returns the sources under whose names other stores run.
func (t *Table) WithoutName() (all []Older) {
	p := t.present()
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(t.nodes)) {
		if o := t.olderLocked(t.nodes[name], &p); o.IsSource && o.HasLostName {
			all = append(all, o)
		}
	}
	return all
}

// notePeerLocked takes the description of a peer, unless its name belongs to another store.
func (t *Table) notePeerLocked(peer *Peer, p *Present) {
	switch e := t.nodes[peer.Name]; {
	case e != nil && e.Standing == Source && !e.IsStore(peer.ID):
		if p.canReplace(peer, e) {
			t.describeLocked(peer.Description)
			e.Round++ // so that the other nodes take the new store, too
		}
	// The description of a dead node can circulate for years, and that of a name may be of its former bearer.
	case peer.IsConnected || e != nil && !e.isDisplaced:
		t.describeLocked(peer.Description)
	}
}

// canReplace reports whether a master knows that a peer has all messages of an absent source. While the master has
// corrupt records, the peer may have copied those, whereas the source has them intact.
func (p *Present) canReplace(peer *Peer, source *entry) bool {
	start := max(peer.Start, peer.Link.Begin) // the description may be from the time when its log was empty
	hasAll := start <= source.Start && source.End > 0 && peer.Written >= source.End
	return p.IsMaster && peer.IsConnected && hasAll && !p.HasCorruption
}

// renameLocked gives a node with a new name the entry of its former one, so that no reader waits for that. Another
// node that had the new name may be an absent source. It gets the former name, until it connects with its own.
func (t *Table) renameLocked(peer *Peer, p *Present) {
	if len(peer.FormerNames) == 0 || peer.ID == "" {
		return
	}
	for _, former := range slices.Sorted(maps.Keys(t.nodes)) {
		e, holder := t.nodes[former], p.peer(former)
		isOwn := e.ID == peer.ID && former != peer.Name && (e.isDisplaced || slices.Contains(peer.FormerNames, former))
		if !isOwn || e.isGone() || holder.IsConnected && holder.ID == peer.ID {
			continue
		}
		left := t.nodes[peer.Name]
		if left == nil {
			left = &entry{}
		}
		round := max(e.Round, left.Round)
		if round > 0 { // both must replace what the other nodes have
			round++
		}
		t.nodes[peer.Name], t.nodes[former], t.isDirty = e, left, true
		e.Name, e.Round, e.isDisplaced = peer.Name, round, false
		left.Name, left.Round, left.isDisplaced = former, round, true
		if left.ID == "" || left.ID == peer.ID {
			t.forgetLocked(left)
		}
	}
}
