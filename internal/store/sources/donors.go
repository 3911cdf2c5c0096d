package sources

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"
)

// A node without a connection still has its copy of the log. So readers of a corrupt record wait for each node that may
// have it: for a source without limit, and for another node until the table forgets it, after an hour. That hour
// follows the monotonic clock, and begins again with each start or promotion of the master. A node does not know how
// long it was down itself, because its clock may be wrong.
//
// A slave can ask only its master, which asks the others. It waits for that master, and for the nodes that the master
// misses. Without a master it waits for all nodes.

// place is the place of this node in its group.
type place struct {
	isMaster, follows bool
	since             time.Time // when one of them changed, or the node was opened
}

func (l *place) update(p *Present, now time.Time) {
	if follows := p.Master != ""; l.isMaster != p.IsMaster || l.follows != follows {
		*l = place{p.IsMaster, follows, now}
	}
}

// Donor is another node that may have the records between two physical offsets, and for which their readers wait.
type Donor struct {
	Older
	From, To int64
}

// Donors returns the nodes for which the reader of a corrupt record may have to wait.
func (t *Table) Donors() (all []Donor) {
	p := t.present()
	if p.IsUnreplicated {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.place.update(&p, time.Now())
	isRecent := time.Since(t.place.since) <= forgetAfter
	for _, name := range slices.Sorted(maps.Keys(t.nodes)) {
		if e := t.nodes[name]; !t.isSelfLocked(e) && e.isAwaitedIn(&p, isRecent) {
			d := Donor{t.olderLocked(e, &p), e.Start, math.MaxInt64}
			if end := e.endIn(&p); end > 0 {
				d.To = end
			}
			all = append(all, d)
		}
	}
	// Replication saves a new slave before that confirms a record. The table is saved later, and its file can be lost.
	for _, name := range p.Remembered {
		if t.nodes[name] == nil && isRecent {
			all = append(all, Donor{Older{Description: Description{Name: name}}, 0, math.MaxInt64})
		}
	}
	return all
}

// isAwaitedIn reports whether readers wait for the node. isRecent is set in the first hour of this node's place.
func (e *entry) isAwaitedIn(p *Present, isRecent bool) bool {
	switch {
	case e.Standing == GivenUp:
		return p.peer(e.Name).IsConnected
	case p.IsMaster:
		return true
	case p.Master != "":
		return e.Name == p.Master || e.IsAbsent
	}
	return e.Standing == Source || isRecent
}

// endIn returns a physical offset from which on the node has no record, or 0 if that is unknown. Node.End does not
// tell that: a slave can have more than it has acknowledged.
func (e *entry) endIn(p *Present) int64 {
	peer := p.peer(e.Name)
	switch {
	case !p.IsMaster: // the node may be copying from the master
		return 0
	case peer.IsConnected || !e.IsStore(peer.ID): // the entry also stands for another store under its name
		return 0
	}
	return cmp.Or(peer.Link.Sent, e.lacksFrom, p.Written)
}

// noteAbsenceLocked saves the result of endIn, so that a record after it needs no wait after a restart either.
func (t *Table) noteAbsenceLocked(e *entry, p *Present) {
	if end := e.endIn(p); end != e.lacksFrom {
		e.lacksFrom, t.isDirty = end, true
	}
}
