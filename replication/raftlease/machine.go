package raftlease

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"github.com/warmlog/warmlog/replication"
)

// leaseState is the state that the voters replicate. Its holder and its set are replaced, and never changed.
type leaseState struct {
	Revision int64                `json:"revision"` // rises with each change except a renewal
	Epoch    int64                `json:"epoch,omitempty"`
	Holder   *holder              `json:"holder,omitempty"`
	TTL      time.Duration        `json:"ttl,omitempty"` // of the last holder
	InSync   []replication.Member `json:"inSync,omitempty"`
	// Inherited is as in [replication.Cluster]. No verdict may depend on it: a saved state can lack it.
	Inherited bool `json:"inherited,omitempty"`
}

type holder struct {
	replication.Member
	Key      int64 `json:"key"`
	Renewals int64 `json:"renewals"`
}

func (s leaseState) cluster() replication.Cluster {
	c := replication.Cluster{Revision: s.Revision, Epoch: s.Epoch, InSync: s.InSync, Inherited: s.Inherited}
	if s.Holder != nil {
		c.Leader = &s.Holder.Member
	}
	return c
}

// operation is the kind of a command.
type operation string

const (
	opAcquire operation = "acquire"
	opRenew   operation = "renew"
	opStore   operation = "store"
	opRelease operation = "release"
	opExpire  operation = "expire" // from the leader of the voters only
)

// command is an entry of the log. A client repeats it until it has an answer, so a copy can arrive at any later time.
type command struct {
	Op  operation `json:"op"`
	Key int64     `json:"key"` // of the term; the candidate chooses it

	Revision int64                `json:"revision,omitempty"` // that opAcquire and opStore have seen
	Renewals int64                `json:"renewals,omitempty"` // that opExpire has seen
	Member   replication.Member   `json:"member,omitzero"`
	Epoch    int64                `json:"epoch,omitempty"`
	Replace  bool                 `json:"replace,omitempty"`
	TTL      time.Duration        `json:"ttl,omitempty"`
	InSync   []replication.Member `json:"inSync,omitempty"`
	// Inherits is set in an opAcquire if the candidate is going to store a set in place of an inherited one. A saved
	// entry without it ends the inheritance.
	Inherits bool `json:"inherits,omitempty"`
}

// verdict is the answer to a command.
type verdict string

const (
	done      verdict = ""
	taken     verdict = "taken"
	notInSync verdict = "not-in-sync"
	lost      verdict = "lost"
	outdated  verdict = "outdated" // the state has changed since opStore has read it
	invalid   verdict = "invalid"
)

func (v verdict) err() error {
	switch v {
	case done:
		return nil
	case taken:
		return replication.ErrLeaseTaken
	case notInSync:
		return replication.ErrNotInSync
	case lost:
		return replication.ErrLeaseLost
	}
	return fmt.Errorf("the voters have refused the request as %.20q", v)
}

const (
	// maxEpoch leaves room for the next epoch.
	maxEpoch = math.MaxInt64 - 1
	// maxCommand limits an encoded command, and with it the log. A set of 64 slaves has about 8 KiB.
	maxCommand = 64 << 10
)

// encode returns the data of an entry, or why the command is invalid in each state.
func (c *command) encode() ([]byte, error) {
	switch c.Op {
	case opAcquire:
		if err := checkSet([]replication.Member{c.Member}); err != nil {
			return nil, err
		}
		if c.Epoch >= maxEpoch {
			return nil, fmt.Errorf("the node has epoch %d: the maximum is %d", c.Epoch, maxEpoch)
		}
	case opStore:
		if err := checkSet(c.InSync); err != nil {
			return nil, err
		}
	}
	data, err := json.Marshal(c)
	if len(data) > maxCommand {
		return nil, fmt.Errorf("the members have %d bytes, must have at most %d", len(data), maxCommand)
	}
	return data, err
}

func checkSet(set []replication.Member) error {
	if len(set) == 0 {
		return errors.New("the in-sync set is empty")
	}
	seen := map[string]bool{}
	for _, m := range set {
		if m.ID == "" {
			return fmt.Errorf("node %q has no id", m.Name)
		}
		if seen[m.ID] {
			return fmt.Errorf("node %q is in the in-sync set twice", m.ID)
		}
		seen[m.ID] = true
	}
	return nil
}

// apply returns the state after an entry.
func (s leaseState) apply(data []byte) (leaseState, verdict) {
	var c command
	if json.Unmarshal(data, &c) != nil {
		return s, invalid
	}
	holds := s.Holder != nil && s.Holder.Key == c.Key
	switch c.Op {
	case opAcquire:
		if holds {
			return s.renewed(), done
		}
		return s.acquired(&c)
	case opRenew:
		if !holds {
			return s, lost
		}
		return s.renewed(), done
	case opStore:
		if !holds {
			return s, lost
		}
		return s.stored(&c)
	case opRelease, opExpire:
		if holds && (c.Op == opRelease || c.Renewals == s.Holder.Renewals) {
			s.Holder = nil
			s.Revision++
		}
		return s, done
	}
	return s, invalid
}

func (s leaseState) acquired(c *command) (leaseState, verdict) {
	switch {
	case c.Revision != s.Revision, s.Holder != nil && s.Holder.Member != c.Member:
		return s, taken
	case s.Epoch >= maxEpoch:
		return s, invalid
	case c.Replace:
		s.InSync = []replication.Member{c.Member}
	case !slices.ContainsFunc(s.InSync, func(m replication.Member) bool { return m.ID == c.Member.ID }):
		return s, notInSync
	}
	s.Epoch = max(s.Epoch, c.Epoch) + 1
	s.Inherited = s.Inherited && c.Inherits && !c.Replace
	s.Holder, s.TTL = &holder{Member: c.Member, Key: c.Key}, c.TTL
	s.Revision++
	return s, done
}

func (s leaseState) renewed() leaseState {
	next := *s.Holder
	next.Renewals++
	s.Holder = &next
	return s
}

// stored replaces the set. The revision keeps a late copy of an earlier request from undoing this one, so it also
// rises for an equal set.
func (s leaseState) stored(c *command) (leaseState, verdict) {
	switch {
	case c.Revision == s.Revision:
		s.InSync, s.Inherited = c.InSync, false
		s.Revision++
	case !slices.Equal(s.InSync, c.InSync):
		return s, outdated
	}
	return s, done
}

// outcome is the result of a command, and the state after it.
type outcome struct {
	Verdict verdict    `json:"verdict,omitempty"`
	State   leaseState `json:"state,omitzero"`
}

// machine is the raft.FSM of one voter.
type machine struct {
	arrival func(index uint64) time.Time // when an entry has reached this voter
	changed func()

	mu      sync.Mutex
	state   leaseState // guarded by mu
	renewed time.Time  // not before the holder has asked for its last renewal; guarded by mu
}

// get returns the state, and the time from which on its holder has given up its term.
func (m *machine) get() (_ leaseState, expiry time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state, m.renewed.Add(m.state.TTL)
}

func (m *machine) set(next leaseState, at time.Time) {
	m.mu.Lock()
	old := m.state
	if m.state = next; next.Holder != old.Holder {
		m.renewed = at
	}
	m.mu.Unlock()
	if next.Revision != old.Revision {
		m.changed()
	}
}

// Apply implements raft.FSM. It returns an [outcome].
func (m *machine) Apply(entry *raft.Log) any {
	old, _ := m.get()
	next, v := old.apply(entry.Data)
	m.set(next, m.arrival(entry.Index))
	return outcome{v, next}
}

// Restore implements raft.FSM. A snapshot does not tell how old its last renewal is, so the term counts from now.
func (m *machine) Restore(from io.ReadCloser) error {
	var state leaseState
	if err := json.NewDecoder(from).Decode(&state); err != nil {
		return err
	}
	m.set(state, time.Now())
	return nil
}

// Snapshot implements raft.FSM.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	state, _ := m.get()
	return state, nil
}

// Persist implements raft.FSMSnapshot. Its caller closes or cancels the sink.
func (s leaseState) Persist(sink raft.SnapshotSink) error { return json.NewEncoder(sink).Encode(s) }

// Release implements raft.FSMSnapshot.
func (leaseState) Release() {}
