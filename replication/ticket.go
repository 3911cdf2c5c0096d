package replication

import (
	"context"
	"crypto/subtle"
	"errors"
	"sync/atomic"
	"time"
)

// ticket admits the second connection of a slave: see supply.go. It ends with the first connection, unless the slave
// has paused its copy. That slave connects again and again, and each connection takes the ticket of the one before.
type ticket struct {
	text  string
	store string          // the ID of the slave's store
	ctx   context.Context // ends the second connection
	end   context.CancelFunc

	supplier atomic.Pointer[supplier] // nil while there is no second connection
}

// issueTicket returns the ticket for the welcome of a slave. Only the store of a node fetches records.
func (s *server) issueTicket() string {
	if s.them.Purpose != toFollow || !s.n.log.IsNode {
		return ""
	}
	t := s.peer.ticket.Load()
	if t == nil {
		t = &ticket{text: randomID(), store: s.peer.id}
		t.ctx, t.end = context.WithCancel(s.term)
		s.peer.ticket.Store(t)
	}
	return t.text
}

// takeTicketLocked moves the ticket of a slave's former connection to its new one, if the copy is paused. The caller
// holds master.mu.
func (p *peer) takeTicketLocked(former *peer) {
	if p.isPaused && p.id == former.id && p.process == former.process {
		if t := former.ticket.Swap(nil); t != nil && t.ctx.Err() == nil {
			p.ticket.Store(t)
		}
	}
}

// releaseTicket is called when the first connection of a slave has ended.
func (m *master) releaseTicket(p *peer) {
	end := func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		if t := p.ticket.Swap(nil); t != nil { // else the next connection has taken it
			t.end()
		}
	}
	if p.isPaused {
		time.AfterFunc(2*fullRetry+m.n.o.DeadAfter, end)
	} else {
		end()
	}
}

// errTicket is the refusal of a connection for fetches.
var errTicket = errors.New("it offers records, but does not follow this node")

// ticketOf returns the valid ticket that a hello names.
func (m *master) ticketOf(h *hello) (*ticket, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p := m.peers[h.Name]; p != nil {
		if t := p.validTicket(); t != nil && subtle.ConstantTimeCompare([]byte(t.text), []byte(h.Ticket)) == 1 {
			return t, nil
		}
	}
	return nil, errTicket
}

// validTicket returns the ticket of a slave, or nil if it has ended.
func (p *peer) validTicket() *ticket {
	t := p.ticket.Load()
	if hasLeft := p.gone.Load() && !p.isPaused; t == nil || t.ctx.Err() != nil || hasLeft {
		return nil
	}
	return t
}

// supplier returns the connection for fetches from a slave, or nil.
func (p *peer) supplier() *supplier {
	if t := p.validTicket(); t != nil {
		return t.supplier.Load()
	}
	return nil
}
