package raftlease

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// raftState is the part of [saved] that belongs to Raft.
type raftState struct {
	Numbers  map[string]uint64 `json:"numbers,omitempty"`
	Values   map[string][]byte `json:"values,omitempty"`
	Snapshot snapshot          `json:"snapshot,omitzero"`
	Log      []entry           `json:"log,omitempty"` // by index
}

// termKey is the name under which Raft stores its term.
const termKey = "CurrentTerm"

type entry struct {
	Index uint64       `json:"index"`
	Term  uint64       `json:"term"`
	Type  raft.LogType `json:"type,omitempty"`
	Data  []byte       `json:"data,omitempty"`

	arrival time.Time // zero: before the start of the process
}

type snapshot struct {
	Index        uint64     `json:"index"`
	Term         uint64     `json:"term"`
	Members      members    `json:"members"`
	MembersIndex uint64     `json:"membersIndex"`
	State        leaseState `json:"state"`
}

// reach returns the progress that the disk can account for.
func (s *raftState) reach() progress {
	p := progress{Term: s.Numbers[termKey], Index: s.Snapshot.Index}
	if n := len(s.Log); n > 0 {
		p.Index = max(p.Index, s.Log[n-1].Index)
	}
	return p
}

// replay returns the state after all entries.
func (s *raftState) replay() leaseState {
	state := s.Snapshot.State
	for _, e := range s.Log {
		if e.Index > s.Snapshot.Index && e.Type == raft.LogCommand {
			state, _ = state.apply(e.Data)
		}
	}
	return state
}

func (s *raftState) entry(index uint64) (_ entry, ok bool) {
	i, ok := slices.BinarySearchFunc(s.Log, index, func(e entry, at uint64) int { return cmp.Compare(e.Index, at) })
	if !ok {
		return entry{}, false
	}
	return s.Log[i], true
}

// last returns the term and the index of the last entry, which may be that of the snapshot.
func (s *raftState) last() progress {
	if n := len(s.Log); n > 0 && s.Log[n-1].Index > s.Snapshot.Index {
		return progress{s.Log[n-1].Term, s.Log[n-1].Index}
	}
	return progress{s.Snapshot.Term, s.Snapshot.Index}
}

// configuration returns the members after all entries.
func (s *raftState) configuration() members {
	for _, e := range slices.Backward(s.Log) {
		if e.Index > s.Snapshot.Index && e.Type == raft.LogConfiguration {
			return membersOf(raft.DecodeConfiguration(e.Data))
		}
	}
	return s.Snapshot.Members
}

func (s *raftState) hasEntry(index, term uint64) bool {
	e, ok := s.entry(index)
	return ok && e.Term == term
}

// install makes a snapshot the newest one. If the log does not lead to it, the entries before its end may be abandoned
// ones, which this voter must not pass on as a leader. Raft itself replaces those after its end.
func (s *raftState) install(next snapshot) {
	if !s.hasEntry(next.Index, next.Term) {
		s.Log = slices.DeleteFunc(slices.Clone(s.Log), func(e entry) bool { return e.Index <= next.Index })
	}
	s.Snapshot = next
}

func membersOf(c raft.Configuration) (all members) {
	for _, s := range c.Servers {
		all = append(all, member{ID: voterID(s.ID), Votes: s.Suffrage == raft.Voter})
	}
	return all
}

func configurationOf(all members) (c raft.Configuration) {
	for _, m := range all {
		s := raft.Server{ID: raft.ServerID(m.ID), Address: raft.ServerAddress(m.ID), Suffrage: raft.Nonvoter}
		if m.Votes {
			s.Suffrage = raft.Voter
		}
		c.Servers = append(c.Servers, s)
	}
	return c
}

// raftStore implements raft.LogStore, raft.StableStore and raft.SnapshotStore.
type raftStore struct {
	get func() *saved
	// update fails only when the session has ended.
	update func(change func(*saved)) error
}

// arrival returns a time at or after that at which an entry has reached this voter.
func (r raftStore) arrival(index uint64) time.Time {
	if e, _ := r.get().entry(index); !e.arrival.IsZero() {
		return e.arrival
	}
	return time.Now()
}

// FirstIndex implements raft.LogStore.
func (r raftStore) FirstIndex() (uint64, error) {
	if log := r.get().Log; len(log) > 0 {
		return log[0].Index, nil
	}
	return 0, nil
}

// LastIndex implements raft.LogStore.
func (r raftStore) LastIndex() (uint64, error) {
	if log := r.get().Log; len(log) > 0 {
		return log[len(log)-1].Index, nil
	}
	return 0, nil
}

// GetLog implements raft.LogStore.
func (r raftStore) GetLog(index uint64, to *raft.Log) error {
	e, ok := r.get().entry(index)
	if !ok {
		return raft.ErrLogNotFound
	}
	*to = raft.Log{Index: e.Index, Term: e.Term, Type: e.Type, Data: e.Data}
	return nil
}

// StoreLog implements raft.LogStore.
func (r raftStore) StoreLog(l *raft.Log) error { return r.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore. The entries replace those from their first index on.
func (r raftStore) StoreLogs(logs []*raft.Log) error {
	now := time.Now()
	return r.update(func(s *saved) {
		s.Log = slices.DeleteFunc(slices.Clone(s.Log), func(e entry) bool { return e.Index >= logs[0].Index })
		for _, l := range logs {
			s.Log = append(s.Log, entry{l.Index, l.Term, l.Type, l.Data, now})
		}
	})
}

// DeleteRange implements raft.LogStore.
func (r raftStore) DeleteRange(first, last uint64) error {
	isWithin := func(e entry) bool { return first <= e.Index && e.Index <= last }
	return r.update(func(s *saved) { s.Log = slices.DeleteFunc(slices.Clone(s.Log), isWithin) })
}

// with returns a copy of a map that has a value.
func with[V uint64 | []byte](old map[string]V, key []byte, value V) map[string]V {
	next := map[string]V{}
	maps.Copy(next, old)
	next[string(key)] = value
	return next
}

// Set implements raft.StableStore.
func (r raftStore) Set(key, value []byte) error {
	return r.update(func(s *saved) { s.Values = with(s.Values, key, bytes.Clone(value)) })
}

// Get implements raft.StableStore.
func (r raftStore) Get(key []byte) ([]byte, error) { return r.get().Values[string(key)], nil }

// SetUint64 implements raft.StableStore. Raft panics if its term cannot be saved. A session that has ended sends
// nothing more, so the failure can be ignored.
func (r raftStore) SetUint64(key []byte, value uint64) error {
	if old, ok := r.get().Numbers[string(key)]; !ok || old != value {
		_ = r.update(func(s *saved) { s.Numbers = with(s.Numbers, key, value) })
	}
	return nil
}

// GetUint64 implements raft.StableStore.
func (r raftStore) GetUint64(key []byte) (uint64, error) { return r.get().Numbers[string(key)], nil }

// snapshotID names the only snapshot. A newer one may have replaced it between List and Open, which Raft allows for.
const snapshotID = "newest"

// Create implements raft.SnapshotStore.
func (r raftStore) Create(_ raft.SnapshotVersion, index, term uint64, c raft.Configuration, configurationIndex uint64,
	_ raft.Transport,
) (raft.SnapshotSink, error) {
	head := snapshot{Index: index, Term: term, Members: membersOf(c), MembersIndex: configurationIndex}
	return &sink{store: r, head: head}, nil
}

// List implements raft.SnapshotStore.
func (r raftStore) List() ([]*raft.SnapshotMeta, error) {
	if r.get().Snapshot.Index == 0 {
		return nil, nil
	}
	meta, _, err := r.Open(snapshotID)
	return []*raft.SnapshotMeta{meta}, err
}

// Open implements raft.SnapshotStore.
func (r raftStore) Open(string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	s := r.get().Snapshot
	data, err := json.Marshal(s.State)
	return &raft.SnapshotMeta{
		Version: raft.SnapshotVersionMax, ID: snapshotID, Index: s.Index, Term: s.Term, Size: int64(len(data)),
		Configuration: configurationOf(s.Members), ConfigurationIndex: s.MembersIndex,
	}, io.NopCloser(bytes.NewReader(data)), err
}

// sink implements raft.SnapshotSink.
type sink struct {
	store raftStore
	head  snapshot
	data  []byte
}

func (s *sink) Write(b []byte) (int, error) {
	if len(s.data)+len(b) > maxFrame {
		return 0, errors.New("the snapshot is too large")
	}
	s.data = append(s.data, b...)
	return len(b), nil
}

// Close stores the snapshot, unless a newer one has overtaken it.
func (s *sink) Close() error {
	if err := json.Unmarshal(s.data, &s.head.State); err != nil {
		return fmt.Errorf("snapshot at index %d: %w", s.head.Index, err)
	}
	return s.store.update(func(content *saved) {
		if s.head.Index >= content.Snapshot.Index {
			content.install(s.head)
		}
	})
}

func (s *sink) ID() string    { return snapshotID }
func (s *sink) Cancel() error { return nil }
