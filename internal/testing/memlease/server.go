// Package memlease is a [replication.Lease] in memory, for tests. It behaves like package etcdlease with an etcd. Its
// tests include the contract of the interface, which they check for this package, etcdlease and raftlease. It starts no
// goroutines and waits only on channels and timers, so it works in a bubble of [testing/synctest].
package memlease

import (
	"slices"
	"sync"
	"time"

	"github.com/warmlog/warmlog/replication"
)

// revokeDelay is how long the leader stays visible after its lease has expired. etcd looks for expired leases twice a
// second, and this is the worst case.
const revokeDelay = 500 * time.Millisecond

// Data is the content of a server.
type Data struct {
	leader replication.Member
	key    int64 // of the leader's term; 0: there is no leader
	ttl    time.Duration

	epoch   int64
	inSync  []replication.Member // replaced, and never changed
	version int64                // of epoch and inSync: each write has its own

	inherited bool
}

func (d Data) equal(other Data) bool { return d.key == other.key && d.version == other.version }

func (d Data) cluster() replication.Cluster {
	c := replication.Cluster{Epoch: d.epoch, InSync: slices.Clone(d.inSync), Inherited: d.inherited}
	if d.key != 0 {
		c.Leader = &d.leader
	}
	return c
}

// Server stands for the etcd of one cluster. All methods of this package may be called concurrently.
type Server struct {
	mu      sync.Mutex // guards the server and its clients
	data    Data
	expiry  time.Time // of the leader's lease
	lastID  int64     // of keys and versions
	stopped bool
	changed chan struct{} // closed and replaced by notify

	renewals int // of all terms
}

// NewServer returns a running server without data. In a bubble, call it in the bubble.
func NewServer() *Server { return &Server{changed: make(chan struct{})} }

// Stop makes the server unreachable for all clients. No lease expires while it is stopped.
func (s *Server) Stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.revokeExpired()
	s.stopped = true
	s.notify()
}

// Restart starts the server with its data. As in etcd, the leader's lease lasts a whole TTL again.
func (s *Server) Restart() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.revokeExpired()
	s.stopped, s.expiry = false, time.Now().Add(s.data.ttl)
	s.notify()
}

// Backup returns the data of the server.
func (s *Server) Backup() Data {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.revokeExpired()
	return s.data
}

// Restore replaces the data of the server with a backup. The zero value is an empty disk.
func (s *Server) Restore(backup Data) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.data, s.expiry = backup, time.Now().Add(backup.ttl)
	s.notify()
}

// Inherit replaces the data of the server as voters do that begin again: see [replication.Cluster].Inherited. The
// caller stops the server for a TTL first, so that the last term has ended.
func (s *Server) Inherit(backup Data) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.data = Data{inherited: true}
	s.write(backup.epoch, backup.inSync)
}

// Revoke ends the present term at once, as voters do that take its holder for dead.
func (s *Server) Revoke() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.revoke()
}

// Cluster returns the state of the cluster without a revision, also while the server is stopped.
func (s *Server) Cluster() replication.Cluster { return s.Backup().cluster() }

// The callers of the remaining methods hold mu.

func (s *Server) notify() {
	close(s.changed)
	s.changed = make(chan struct{})
}

func (s *Server) nextID() int64 {
	s.lastID++
	return s.lastID
}

func (s *Server) revokeExpired() {
	if !s.stopped && s.data.key != 0 && !time.Now().Before(s.expiry.Add(revokeDelay)) {
		s.revoke()
	}
}

func (s *Server) revoke() {
	s.data.key = 0
	s.notify()
}

func (s *Server) leads(t replication.Term) bool { return t.Key != 0 && s.data.key == t.Key }

func (s *Server) write(epoch int64, inSync []replication.Member) {
	s.data.epoch, s.data.inSync, s.data.version = epoch, inSync, s.nextID()
	s.notify()
}
