package raftlease

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
)

// voter is the voter of this process. It compares its state with the cards of the others, and so founds, joins or
// leaves a group.
type voter struct {
	o       *Options
	book    *book
	storage *storage
	server  server
	began   time.Time
	home    string // the address at which its state has run before this start

	// node and nodeAddress are those of the card. They are nil while no node uses the lease.
	node, nodeAddress atomic.Pointer[string]

	key atomic.Int64 // of the last term that this process has asked for or renewed
	ttl atomic.Int64 // the longest one in use, as a time.Duration: see findTTL

	released   atomic.Int64 // the revision after the last release by this process; 0: there was none
	recoveries atomic.Int64 // the running requests of the kind kindRecover, which take the place of healing

	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
	changed wake.Point // the card may be another one

	switching wake.Mutex              // held while the ID or the group is compared and changed
	session   atomic.Pointer[session] // nil: it has no group
	plan      plan                    // guarded by switching

	mu      sync.Mutex
	members map[voterID]memory    // it is replaced, and saved with the next write; guarded by mu
	heard   map[voterID]time.Time // of these members; guarded by mu
}

func openVoter(o *Options, b *book) (_ *voter, err error) {
	v := &voter{o: o, book: b, began: time.Now()}
	if v.storage, err = openStorage(o); err != nil {
		return nil, err
	}
	v.members, v.storage.pace = v.storage.get().Members, v.pace
	v.home = v.members[v.storage.get().ID].Address
	if v.server.listener, err = o.listen(); err != nil {
		return nil, errors.Join(err, v.storage.close(v.members))
	}
	v.ctx, v.cancel = context.WithCancel(context.Background())
	return v, nil
}

func (v *voter) start() {
	v.server.v = v
	v.running.Go(v.server.accept)
	v.running.Go(v.run)
}

func (v *voter) close() error {
	if s := v.session.Load(); s != nil {
		s.resign()
	}
	v.cancel()
	_ = v.server.listener.Close() // nothing was written to it
	v.switching.Lock()
	v.stopSession()
	v.switching.Unlock()
	v.running.Wait()
	return v.storage.close(v.memories())
}

func (v *voter) run() {
	var leader voterID
	for ; v.ctx.Err() == nil; wake.Pause(v.ctx, tick) {
		// A voter that is not in its own list can still tell the others where it is.
		if own, ok := v.server.listener.Addr().(*net.TCPAddr); ok && !own.IP.IsUnspecified() && v.isUnlisted() {
			v.book.mention(own.String())
		}
		if err := v.reconcile(); err != nil && v.ctx.Err() == nil {
			v.o.Logger.Warn("the voter cannot start", "error", err)
			wake.Pause(v.ctx, patience)
		}
		v.changed.Changed()
		if s := v.session.Load(); s != nil && s.leader() != leader {
			if leader = s.leader(); leader == s.id {
				v.o.Logger.Info("this voter leads the voters", "voter", s.id)
			}
		}
	}
}

// isUnlisted reports whether this voter has not found itself at an address of its list, although it has asked all.
func (v *voter) isUnlisted() bool {
	seen := v.book.look()
	own, _ := seen.find(v.storage.get().ID)
	return !own.listed && seen.isComplete()
}

// reconcile changes the ID or the group of this voter if the cards of the others call for that.
func (v *voter) reconcile() error {
	v.switching.Lock()
	defer v.switching.Unlock()
	if v.ctx.Err() != nil {
		return nil
	}
	seen := v.book.look()
	content := v.storage.get() // after the cards: see isContradictedBy
	v.findTTL(seen)
	for _, other := range seen.running() {
		c := other.card
		switch {
		case c.ID == content.ID:
		case content.isContradictedBy(c):
			v.o.Logger.Warn("the disk of the voter was rolled back: it begins as a new one", "witness", other.address)
			return v.replace(func(s *saved) {
				s.renounce()
				s.Former.Address = cmp.Or(v.home, s.Former.Address) // the clone of a volume may have saved its own
			})
		case c.Members.has(content.ID) && content.mayJoin(c.Group):
			v.o.Logger.Info("the voter joins its group", "voter", content.ID, "generation", c.Group.Generation)
			return v.replace(func(s *saved) { s.enter(c.Group, snapshot{}) })
		case c.Group.supersedes(content.Group) && len(c.Members) > 0:
			v.o.Logger.Warn("the other voters have begun again without this one: it gives up its state")
			return v.replace(func(s *saved) {
				s.renounce()
				s.Former.past = c.past() // its own members must never begin again
			})
		}
	}
	switch s := v.session.Load(); {
	case content.Group.isZero():
		return cmp.Or(v.giveUpClaim(seen), v.foundIfAgreed(seen))
	case s == nil, s.needsRestart.Load(),
		s.pace != v.pace() && !s.leads(): // Raft cannot change all its timeouts while it runs
		v.stopSession()
		return v.startSession()
	default:
		v.remember(s, seen)
		return v.leaveIfStranded(s, seen)
	}
}

var errForgotten = errors.New("the voter has forgotten a part of its state")

// isContradictedBy reports whether another voter has seen this one further than its disk is. The content must have been
// read after the card was made.
func (s *saved) isContradictedBy(c *card) bool {
	m := c.Members.get(s.ID)
	if c.Group == s.Group {
		return m.exceeds(s.reach())
	}
	return s.mayJoin(c.Group) && m.exceeds(progress{})
}

func (s *saved) mayJoin(g group) bool {
	return !g.isZero() && (s.Group.isZero() || g.supersedes(s.Group))
}

// enter makes the voter one of a group, with an empty log.
func (s *saved) enter(g group, first snapshot) {
	s.Group, s.Members, s.raftState = g, nil, raftState{Snapshot: first}
}

// replace changes the ID or the group. The caller holds switching.
func (v *voter) replace(change func(*saved)) error {
	v.stopSession()
	if err := v.storage.update(v.ctx, change); err != nil {
		return err
	}
	v.mu.Lock()
	v.members, v.heard = v.storage.get().Members, nil
	v.mu.Unlock()
	if v.storage.get().Group.isZero() {
		return nil
	}
	return v.startSession()
}

func (v *voter) startSession() error {
	s, err := startSession(v)
	if err == nil {
		v.session.Store(s)
		v.changed.Changed()
	}
	return err
}

func (v *voter) stopSession() {
	if s := v.session.Swap(nil); s != nil {
		s.close()
	}
}

// remember notes where the members are, and how far they have come.
func (v *voter) remember(s *session, seen view) {
	next, heard := map[voterID]memory{}, map[voterID]time.Time{}
	v.mu.Lock()
	old := v.members
	maps.Copy(heard, v.heard)
	v.mu.Unlock()
	members, group := s.members(), seen.of(s.group)
	for _, m := range members {
		known := old[m.ID]
		if other, ok := seen.find(m.ID); ok {
			known.Address, heard[m.ID] = cmp.Or(other.card.Address, other.address), time.Now()
			if p := other.card.Progress; other.card.Group == s.group {
				known.progress = progress{max(known.Term, p.Term), max(known.Index, p.Index)}
			}
		}
		for _, other := range group { // for a member that this voter has never met
			known.Address = cmp.Or(known.Address, other.card.Members.get(m.ID).Address)
		}
		next[m.ID] = known
	}
	maps.DeleteFunc(heard, func(id voterID, _ time.Time) bool { return next[id] == memory{} })
	v.mu.Lock()
	v.members, v.heard = next, heard
	v.mu.Unlock()
	hasSameAddress := func(a, b memory) bool { return a.Address == b.Address }
	if !maps.EqualFunc(next, v.storage.get().Members, hasSameAddress) {
		_ = v.storage.update(v.ctx, func(content *saved) { content.Members = next }) // fails only when the voter closes
	}
}

func (v *voter) memories() map[voterID]memory {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.members
}

// silenceOf returns how long a member has not answered while this voter was running.
func (v *voter) silenceOf(id voterID) time.Duration {
	v.mu.Lock()
	defer v.mu.Unlock()
	return time.Since(cmp.Or(v.heard[id], v.began))
}

func (v *voter) card() *card { return v.cardOf(v.session.Load()) }

// cardOf returns the card of this voter in a session, which may be nil.
func (v *voter) cardOf(s *session) *card {
	content, seen := v.storage.get(), v.book.look()
	own, _ := seen.find(content.ID)
	c := &card{ID: content.ID, Address: own.address, Former: content.Former.ID, Group: content.Group}
	if content.Group.isZero() && v.recoveries.Load() == 0 {
		c.Sees, _ = seen.founders(content.ID)
	}
	c.Home, c.Last = content.Former.Address, content.last()
	if content.Snapshot.Index == 0 {
		c.Past, c.Copied = content.Former.past, content.Former.Copied
	}
	for _, m := range c.Past.Members {
		if c.Copied && seen.at(m.Address).answers() {
			c.Reaches = append(c.Reaches, m.Address)
		}
	}
	c.Node, c.TTL = *cmp.Or(v.node.Load(), new("")), v.o.TTL
	// A first leader waits for each node that a card names. That of an ignored group would wait in vain.
	if !c.Group.isZero() || !slices.ContainsFunc(seen, sighting.isStranger) {
		c.NodeAddress = *cmp.Or(v.nodeAddress.Load(), new(""))
	}
	if s == nil || s.id != c.ID || s.group != c.Group {
		return c
	}
	state, _ := s.machine.get()
	c.Leader, c.Revision, c.Members = s.leader(), state.Revision, s.members()
	if state.Holder != nil && state.Holder.Key == v.key.Load() {
		c.Holds = state.Epoch
	}
	reach := content.reach()
	c.Progress = progress{Term: reach.Term, Index: min(s.raft.AppliedIndex(), reach.Index)}
	memories := v.memories()
	for i, m := range c.Members {
		c.Members[i].memory = memories[m.ID]
		if !seen.answers(m.ID) {
			c.Misses = append(c.Misses, m.ID)
		}
	}
	return c
}
