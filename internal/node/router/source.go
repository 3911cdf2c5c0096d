package router

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/warmlog/warmlog/internal/base/backoff"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/store/history"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/routing"
)

// source is the [remote.Source] of a master: its slaves. A backlog comes from the slave to which the rules would send a
// consumer in the master's zone. Expired messages come from any slave that has them: see history.Fetcher.
type source struct {
	r *Router

	mu     sync.Mutex
	slaves map[string]*supplyState // by name; guarded by mu
}

// supplyState is what a master remembers of the fetches of backlogs from one slave.
type supplyState struct {
	rests      backoff.Backoff
	restsUntil time.Time
	// late ends when a reader has waited in vain. The other requests then fail at once: a loop over many queues would
	// wait for each of them in turn.
	late    context.Context
	setLate context.CancelFunc
}

// Has implements [remote.Source].
func (s *source) Has(reader remote.Name, physical int64) bool {
	_, ok := s.choose(reader, physical)
	return ok
}

// choose returns the name of the slave for the backlog of a reader from a physical offset on.
func (s *source) choose(reader remote.Name, physical int64) (name string, ok bool) {
	r := s.r
	if len(r.others.known()) == 0 || !r.Leads() {
		return "", false
	}
	var room [8]routing.Peer
	peers := slices.DeleteFunc(r.Peers(room[:0], 0), func(p routing.Peer) bool {
		name := r.Slave(p.ID).Name
		return !p.Readable || r.parts.Replication.Supplier(name) == nil || s.rests(name)
	})
	self := r.describe()
	self.ReturnBelow = 1 // the reader does not move, so even one record is worth it
	pull := routing.Pull{Status: routing.Found, Suggest: true, Next: physical, End: parts.Of(r.store).Ends().Visible}
	group := routing.Group{WhenSlow: routing.AnySlave}
	if r.options.Brokers != nil {
		group = r.options.Brokers(reader.Group)
	}
	id := r.options.Rules.Answer(self, group, pull, readerIn(r.options.Zone), peers).Broker
	return r.Slave(id).Name, slices.ContainsFunc(peers, func(p routing.Peer) bool { return p.ID == id })
}

func (s *source) rests(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	state := s.slaves[name]
	return state != nil && time.Now().Before(state.restsUntil)
}

// lateness returns a context that ends when a reader has waited for a slave in vain.
func (s *source) lateness(name string) context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	state := s.slaves[name]
	if state == nil {
		state = &supplyState{}
		s.slaves[name] = state
	}
	return state.lateness(time.Now())
}

// rest keeps all readers from a slave for a while.
func (s *source) rest(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.slaves[name].beginRest(time.Now())
}

func (s *supplyState) lateness(now time.Time) context.Context {
	hasRested := s.late != nil && s.late.Err() != nil && !now.Before(s.restsUntil)
	if s.late == nil || hasRested {
		s.late, s.setLate = context.WithCancel(context.Background())
	}
	return s.late
}

// maxRest limits the rest of a slave that is late again and again.
const maxRest = 16 * time.Second

// beginRest begins a short rest, because the disk of a healthy slave can stall for a second. If the slave was late
// just before, the rest is twice as long: each attempt holds up a reader.
func (s *supplyState) beginRest(now time.Time) {
	if now.Before(s.restsUntil) {
		return
	}
	if now.Sub(s.restsUntil) >= 2*remote.Patience {
		s.rests.Reset()
	}
	s.restsUntil = now.Add(s.rests.Next(remote.Rest, maxRest))
	s.setLate()
}

// Fetch implements [remote.Source].
func (s *source) Fetch(ctx context.Context, request *remote.Request) (a remote.Answer, err error) {
	var name string
	if request.Physical == remote.Expired {
		a, err = s.r.parts.Fetcher.Fetch(ctx, request)
	} else {
		name, a, err = s.fetchBacklog(ctx, request)
	}
	if err != nil && name != "" {
		return a, fmt.Errorf("slave %q: %w", name, err)
	}
	if err == nil && len(a.Records) > 0 && !request.IsRecord && s.r.replication.IsMaster() {
		s.r.verdicts.put(keyOf(request.Group, request.Topic, request.QueueID), routing.MasterID, Fetched, time.Time{})
	}
	return a, err
}

func (s *source) fetchBacklog(ctx context.Context, request *remote.Request) (string, remote.Answer, error) {
	name, ok := s.choose(request.Name, request.Physical)
	supplier := s.r.parts.Replication.Supplier(name)
	if !ok || supplier == nil {
		return "", remote.Answer{}, history.ErrNoSupplier
	}
	inTime, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(s.lateness(name), func() { cancel(remote.ErrLate) })()
	a, err := supplier.Fetch(inTime, request)
	if errors.Is(context.Cause(ctx), remote.ErrLate) {
		s.rest(name)
	}
	return name, a, err
}
