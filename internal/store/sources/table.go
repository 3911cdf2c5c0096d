package sources

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/tombstone"
)

// Peer is another node whose description has arrived since this one was opened.
type Peer struct {
	Description
	FormerNames []string // of its store
	// Serves is set if it runs, and consumers can get its messages.
	Serves      bool
	IsConnected bool
	Written     int64 // physical offset up to which a connected slave has the log
	Link        Link
}

// Link is what a master knows of a slave from their last connection in this term. It is zero without one. Unlike a
// description, it is never from another store or from an earlier time.
type Link struct {
	ID string // of the slave's store
	// Begin is the physical offset at which its log began when it connected. It has no record from Sent on.
	Begin, Sent int64
	// Written is the physical offset up to which it has acknowledged the log.
	Written int64
	// IsPaused is set while it supplies records, but copies none because its disk is full.
	IsPaused bool
}

// Present is the group as its node sees it at one moment.
type Present struct {
	IsMaster    bool
	FormerNames []string // of this node's store
	// IsAlone is set if this master may not use the messages of other nodes.
	IsAlone bool
	// IsUnreplicated is set if the options of this master let no node connect. It waits for none, but keeps the table.
	IsUnreplicated bool
	// AwaitsUnknown is set while a node that has not described itself may be about to connect.
	AwaitsUnknown bool
	Peers         []Peer

	// Master is the name of the master that a slave is connected with, or empty.
	Master string
	// Written is the physical end of the log of a master that accepts messages, and otherwise 0.
	Written int64
	// HasCorruption is set if this log has corrupt records.
	HasCorruption bool
	// Remembered are the slaves that a master knows from before its start, and that have not connected since.
	Remembered []string
}

func (p *Present) peer(name string) Peer {
	if i := slices.IndexFunc(p.Peers, func(peer Peer) bool { return peer.Name == name }); i >= 0 {
		return p.Peers[i]
	}
	return Peer{}
}

// Group is the node of a store. Its methods must not block.
type Group interface {
	Own() Description
	Present() Present
}

// Options configure a table.
type Options struct {
	Paths layout.Store
	Log   *commitlog.Log
	// Dispatched returns the physical offset up to which the queues have the log.
	Dispatched func() int64
	// Tombstones returns those of the whole log.
	Tombstones func() *tombstone.Set
	// WhileOpen calls a function that writes a file of the store, unless that is closed.
	WhileOpen func(func() error) error
	Logger    *slog.Logger
}

// Table has the nodes of a group, including this one. Its methods may be called concurrently. In a writable store
// without a node it stays empty.
type Table struct {
	options Options
	archive Archive // may be nil
	group   atomic.Pointer[Group]
	saving  sync.Mutex // held while the file is written

	mu      sync.Mutex
	self    string            // guarded by mu
	selfID  string            // of this store; guarded by mu
	place   place             // guarded by mu
	nodes   map[string]*entry // guarded by mu
	trimmed firsts            // where trims that the log no longer shows have left queues; guarded by mu
	isDirty bool              // the file is outdated; guarded by mu
}

// entry is a node in the table.
type entry struct {
	Node
	firsts  firsts    // as a source has reported them
	written int64     // see Peer; 0: it has not been connected with this master
	seen    time.Time // when it was last connected, or this node did not lead
	// lacksFrom is a physical offset from which on an absent slave of this master has no record; 0: unknown.
	lacksFrom int64
	// isDisplaced is set if another node has taken its name, and has left it its own.
	isDisplaced bool
}

// New returns an empty table.
func New(o Options) *Table { return &Table{options: o, nodes: map[string]*entry{}} }

// Join loads the file, and connects the table with its node. It is called before the store has readers.
func (t *Table) Join(g Group) {
	t.Load()
	own := g.Own()
	t.mu.Lock()
	if e := t.nodes[t.self]; e != nil && t.self != own.Name && e.ID != own.ID { // the directory is a copy
		delete(t.nodes, t.self)
	}
	t.self, t.selfID, t.place.since = own.Name, own.ID, time.Now()
	t.mu.Unlock()
	t.group.Store(&g)
}

// present returns the state of the group. In a store without a node, no other node runs.
func (t *Table) present() Present {
	if g := t.group.Load(); g != nil {
		return (*g).Present()
	}
	return Present{}
}

const (
	// forgetAfter is how long a master remembers an absent node that is no source.
	forgetAfter = time.Hour
	// maxNodes limits the table, whose names come from other nodes.
	maxNodes = 1024
)

// Refresh takes the descriptions of the nodes. At a master it also decides which of them are sources.
func (t *Table) Refresh() {
	g := t.group.Load()
	if g == nil {
		return
	}
	p := (*g).Present()
	own := Peer{Description: (*g).Own(), FormerNames: p.FormerNames, IsConnected: true, Written: p.Written}
	p.Peers = append(p.Peers, own)
	commit, recordEnd := t.lastArchiveRecord()
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	t.selfID = own.ID
	t.place.update(&p, now)
	for _, peer := range p.Peers {
		if p.IsMaster && peer.IsConnected {
			t.renameLocked(&peer, &p)
		}
	}
	for _, peer := range p.Peers {
		t.notePeerLocked(&peer, &p)
	}
	for _, e := range t.nodes {
		t.noteAbsenceLocked(e, &p)
		if peer := p.peerOf(e); peer.IsConnected || !p.IsMaster {
			e.seen, e.written, e.isDisplaced = now, peer.Written, false
		}
		if p.IsMaster && commit > 0 && e.written >= recordEnd {
			e.Commit = commit // saved once the node is absent
		}
		switch {
		case e.Standing != Ordinary || now.Sub(e.seen) <= forgetAfter:
		case commit > 0:
			e.Standing, e.IsExpected, e.Round, t.isDirty = GivenUp, true, e.Round+1, true
		default:
			t.forgetLocked(e)
		}
	}
	if p.IsMaster {
		t.decideLocked(&p)
	}
}

// Remove forgets a node that has left the group. A source stays until it is given up.
func (t *Table) Remove(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.nodes[name]; e != nil && (e.Standing == Ordinary || e.IsExpected) {
		t.forgetLocked(e)
	}
}

// forgetLocked keeps an absent node from becoming a source. One that has been a source stays in the table, or an old
// list would bring it back.
func (t *Table) forgetLocked(e *entry) {
	if t.isDirty = true; e.Round == 0 {
		delete(t.nodes, e.Name)
	} else {
		e.Standing, e.IsExpected, e.Round = GivenUp, false, e.Round+1
	}
}

// describeLocked adds a node, or replaces its description. It returns nil if the table is full.
func (t *Table) describeLocked(d Description) *entry {
	e := t.nodes[d.Name]
	if e == nil {
		if len(t.nodes) >= maxNodes || d.Name == "" {
			return nil
		}
		e = &entry{seen: time.Now()}
		t.nodes[d.Name] = e
	}
	if d.Start < e.Start || !e.IsStore(d.ID) { // it has another disk
		e.firsts = firsts{}
	}
	d.ID = cmp.Or(d.ID, e.ID)
	if e.Standing != Source { // saves a group without a source a write for each segment
		e.Start = d.Start
	}
	t.isDirty = t.isDirty || e.Description != d && len(t.nodes) > 1
	e.Description = d
	return e
}

func (t *Table) scale() scale { return scale{t.options.Log.Max(), t.options.Log.SegmentSize()} }

// decideLocked sets the standings at a master, and notes how far the absent sources have come.
func (t *Table) decideLocked(p *Present) {
	all, s := t.listLocked(), t.scale()
	for _, e := range t.nodes {
		isConnected := p.peerOf(e).IsConnected
		if standing := s.standingOf(&e.Node, isConnected, all); standing != e.Standing {
			e.Standing, e.IsExpected, e.Round, t.isDirty = standing, false, e.Round+1, true
		}
		var end int64
		if e.Standing == Source && !isConnected {
			end = cmp.Or(e.End, e.written, s.end)
		}
		t.isDirty = t.isDirty || end != e.End || e.Commit > 0 && !isConnected && !e.IsAbsent
		e.End, e.IsAbsent = end, !isConnected
	}
}

// List returns the nodes by name. Each node passes them on, so that a later one learns of a source that is absent.
func (t *Table) List() []Node {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.listLocked()
}

func (t *Table) listLocked() (all []Node) {
	for _, name := range slices.Sorted(maps.Keys(t.nodes)) {
		all = append(all, t.nodes[name].Node)
	}
	return all
}

// Merge takes the List of another node. isMaster is set for the master that this one follows. Only that one knows which
// of the nodes that have never been sources still exist.
func (t *Table) Merge(list []Node, isMaster bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, theirs := range list {
		e := t.nodes[theirs.Name]
		if e == nil && (isMaster || theirs.Round > 0) {
			e = t.describeLocked(theirs.Description)
		}
		if e == nil || theirs.Round < e.Round || theirs.Round == e.Round && !isMaster {
			continue
		}
		t.adoptLocked(e, &theirs)
	}
	for name, e := range t.nodes {
		isListed := slices.ContainsFunc(list, func(n Node) bool { return n.Name == name })
		if isMaster && len(list) > 0 && !isListed && e.Round == 0 && name != t.self {
			t.forgetLocked(e)
		}
	}
}

// adoptLocked takes the decisions of another node about an entry. They include which store is the source of that name.
func (t *Table) adoptLocked(e *entry, theirs *Node) {
	if isOfSource := e.Standing == Source || theirs.Standing == Source; isOfSource && !e.IsStore(theirs.ID) {
		t.describeLocked(theirs.Description)
	}
	e.IsAbsent, e.Commit = theirs.IsAbsent, theirs.Commit // not worth a write
	before := e.Node
	e.Standing, e.IsExpected, e.Round, e.End = theirs.Standing, theirs.IsExpected, theirs.Round, theirs.End
	t.isDirty = t.isDirty || e.Node != before
}

// IsSource reports whether this node is a source.
func (t *Table) IsSource() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.nodes[t.self]
	return e != nil && e.Standing == Source && t.isSelfLocked(e)
}

// IsKeptElsewhere reports whether a source keeps the log between two physical offsets after this node has deleted it.
// Sources with about the same limits do not rely on each other, because both can delete at the same moment.
func (t *Table) IsKeptElsewhere(from, to int64) bool {
	p := t.present()
	t.mu.Lock()
	defer t.mu.Unlock()
	own := t.nodes[t.self]
	for _, e := range t.nodes {
		if !t.countsLocked(e, &p) || e.Start > from {
			continue
		}
		isCopied := e.End == 0 || e.End >= to
		if peer := p.peerOf(e); peer.IsConnected && p.IsMaster {
			isCopied = peer.Written >= to
		}
		outlives := own == nil || own.Standing != Source || t.scale().keepsMore(&e.Description, &own.Description)
		if isCopied && outlives {
			return true
		}
	}
	return false
}

// LongestAge returns the longest of an age and those of the other sources, or 0 if one of them has no known limit.
func (t *Table) LongestAge(age time.Duration) time.Duration {
	p := t.present()
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range t.nodes {
		if !t.countsLocked(e, &p) {
			continue
		}
		if !e.HasLimits || e.Limits.Age == 0 {
			return 0
		}
		age = max(age, e.Limits.Age)
	}
	return age
}

// countsLocked reports whether a node is a source whose messages the readers of this one can get.
func (t *Table) countsLocked(e *entry, p *Present) bool {
	return e.Standing == Source && e.Supplies && !t.isSelfLocked(e) && !p.IsAlone && !p.IsUnreplicated
}

// SlowestAbsent returns the lowest physical offset up to which an absent source has the log, or math.MaxInt64.
func (t *Table) SlowestAbsent() int64 {
	if t.present().IsUnreplicated {
		return math.MaxInt64
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	end := int64(math.MaxInt64)
	for _, e := range t.nodes {
		// A source whose log ends below this one has to start over anyway.
		if e.Standing == Source && e.Supplies && e.End > 0 && e.End >= t.options.Log.Min() {
			end = min(end, e.End)
		}
	}
	return end
}

// ErrRefused is the error of giving up a node that is connected or unknown.
var ErrRefused = errors.New("only an absent node of the group can be given up")

// CheckGiveUp returns an [ErrRefused] unless a name is that of an absent node. If another store runs under the name of
// a source, the name stands for that source.
func (t *Table) CheckGiveUp(name string) error {
	p := t.present()
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.nodes[name]
	isKnown := e != nil || slices.Contains(p.Remembered, name)
	if e == nil || e.Standing != Source {
		e = &entry{Node: Node{Description: Description{Name: name}}} // matches each store
	}
	switch {
	case t.isSelfLocked(e) || p.peerOf(e).IsConnected:
		return fmt.Errorf("%w: %.300q is connected; stop it first", ErrRefused, name)
	case isKnown:
		return nil
	}
	var names []string
	for _, n := range t.listLocked() {
		if n.Standing == Source {
			names = append(names, fmt.Sprintf("%q", n.Name))
		}
	}
	sources := cmp.Or(strings.Join(names, ", "), "none")
	return fmt.Errorf("%w: %.300q is no source; the sources are: %s", ErrRefused, name, sources)
}

// GiveUp ends each wait for an absent node.
func (t *Table) GiveUp(name string) error {
	if err := t.CheckGiveUp(name); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.nodes[name]
	if e == nil {
		e = t.describeLocked(Description{Name: name})
	}
	if e != nil && !e.isGone() {
		e.Standing, e.IsExpected, e.Round, e.End, e.firsts, t.isDirty = GivenUp, false, e.Round+1, 0, firsts{}, true
	}
	return nil
}
