package iosched

import (
	"context"
	"slices"
	"sync"
)

// Line limits the number of concurrent reads. Consumer groups take turns: the next read of a group waits for at
// most one read of each other group.
type Line struct {
	Limit int // 0 means 1; set before the first use

	mu      sync.Mutex // held with no other lock
	running int
	waiting []*waitingGroup // groups with waiting reads, the next one first
}

type waitingGroup struct {
	name  string
	reads []waitingRead // oldest first
}

// waitingRead is a call of Acquire or of Start.
type waitingRead struct {
	turn chan struct{} // closed when the caller may read
	run  func()
}

// Acquire returns when a read of a consumer group may run, or with the error of ctx. The caller calls Release
// after the read.
func (s *Line) Acquire(ctx context.Context, group string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	s.mu.Lock()
	if s.running < max(s.Limit, 1) {
		s.running++
		s.mu.Unlock()
		return nil
	}
	turn := make(chan struct{})
	g := s.enqueue(group, waitingRead{turn: turn})
	s.mu.Unlock()
	select {
	case <-turn:
		return nil
	case <-ctx.Done():
		if !s.cancel(g, turn) {
			s.Release()
		}
		return ctx.Err()
	}
}

// Start runs a read of a consumer group in the background, when it is its turn.
func (s *Line) Start(group string, read func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running < max(s.Limit, 1) {
		s.running++
		go s.work(read)
		return
	}
	s.enqueue(group, waitingRead{run: read})
}

// work runs a read and those that follow it. A goroutine for each would leave the disk idle while it waits for a
// processor.
func (s *Line) work(read func()) {
	for ; read != nil; read = s.next() {
		read()
	}
}

// enqueue adds a waiting read. The caller holds mu.
func (s *Line) enqueue(group string, read waitingRead) *waitingGroup {
	i := slices.IndexFunc(s.waiting, func(g *waitingGroup) bool { return g.name == group })
	if i < 0 {
		i = len(s.waiting)
		s.waiting = append(s.waiting, &waitingGroup{name: group})
	}
	g := s.waiting[i]
	g.reads = append(g.reads, read)
	return g
}

// cancel removes a waiting read. It returns false if its turn has just come.
func (s *Line) cancel(g *waitingGroup, turn chan struct{}) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(g.reads, func(r waitingRead) bool { return r.turn == turn })
	if i < 0 {
		return false
	}
	g.reads = slices.Delete(g.reads, i, i+1)
	if len(g.reads) == 0 {
		i = slices.Index(s.waiting, g)
		s.waiting = slices.Delete(s.waiting, i, i+1)
	}
	return true
}

// Release ends a read that Acquire has admitted.
func (s *Line) Release() {
	if read := s.next(); read != nil {
		go s.work(read)
	}
}

// next passes the turn of a read that has ended to a waiting one. If that runs in the background, it is returned.
func (s *Line) next() func() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.waiting) == 0 {
		s.running--
		return nil
	}
	g := s.waiting[0]
	s.waiting = slices.Delete(s.waiting, 0, 1)
	read := g.reads[0]
	g.reads = g.reads[1:]
	if len(g.reads) > 0 {
		s.waiting = append(s.waiting, g)
	}
	if read.turn != nil {
		close(read.turn)
	}
	return read.run
}
