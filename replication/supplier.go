package replication

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/warmlog/warmlog/internal/files/remote"
)

// supplier returns the slave with a name as a source of records, or nil if it has no connection for fetches.
func (n *Node) supplier(name string) remote.Supplier {
	for _, p := range *n.master.joined.Load() {
		if s := p.supplier(); s != nil && p.name == name {
			return s
		}
	}
	return nil
}

// supplier is the master's end of a connection for fetches.
type supplier struct {
	link    *link
	store   string        // the ID of the slave's store
	maxSize int64         // of the records in an answer
	ended   chan struct{} // closed with the connection
	// slots has a value for each request that the slave has not answered, also if its caller has given up.
	slots    chan struct{}
	requests chan read // a caller must not block in a write to a stalled slave

	mu      sync.Mutex
	lastID  uint64                   // guarded by mu
	waiting map[uint64]chan supplied // guarded by mu
}

// supplied is the result of a request.
type supplied struct {
	answer remote.Answer
	err    error
}

// serveSupplier offers a connection to [Node.Supplier], until it or its ticket ends.
func (n *Node) serveSupplier(l *link, them *hello) error {
	t, err := n.master.ticketOf(them)
	if err != nil { // no fault: the first connection has just ended
		return l.sendJSON(kindRefuse, refusal{Reason: err.Error()})
	}
	if err := l.trust(); err != nil {
		return err
	}
	n.connections.remove(l.conn) // each slave has one, so they need no limit of their own
	reads := min(max(them.Reads, 1), maxReads)
	s := &supplier{
		link: l, store: t.store, maxSize: remote.MaxBytes + n.store.SegmentSize(), ended: make(chan struct{}),
		slots: make(chan struct{}, reads), requests: make(chan read, reads), waiting: map[uint64]chan supplied{},
	}
	defer close(s.ended)
	if old := t.supplier.Swap(s); old != nil {
		_ = old.link.conn.Close() // its goroutine returns
	}
	defer t.supplier.CompareAndSwap(s, nil)
	l.beatWithin(them.DeadAfter)
	err = l.duplex(t.ctx, s.receive, s.send)
	if errors.Is(err, errWire) {
		return err
	}
	return nil // the slave logs other failures, unless its first connection has ended, too
}

var errSupplierGone = errors.New("the connection with the slave has ended")

// StoreID implements history.StoreSupplier.
func (s *supplier) StoreID() string { return s.store }

// Fetch implements [remote.Supplier].
func (s *supplier) Fetch(ctx context.Context, r *remote.Request) (remote.Answer, error) {
	slots, results := s.slots, make(chan supplied, 1)
	for {
		select {
		case slots <- struct{}{}:
			slots = nil
			s.requests <- readOf(s.register(results), r) // has room for each slot
		case result := <-results:
			return result.answer, result.err
		case <-s.ended:
			return remote.Answer{}, errSupplierGone
		case <-ctx.Done():
			return remote.Answer{}, context.Cause(ctx)
		}
	}
}

// register returns the id of a new request.
func (s *supplier) register(results chan supplied) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastID++
	s.waiting[s.lastID] = results
	return s.lastID
}

// take returns where the result of a request goes, or nil if there is no such request.
func (s *supplier) take(id uint64) chan supplied {
	s.mu.Lock()
	defer s.mu.Unlock()
	results := s.waiting[id]
	delete(s.waiting, id)
	return results
}

func (s *supplier) send(ctx context.Context) error {
	s.link.work.Go(func() { s.link.sendHeartbeats(ctx, s.link.waitFrame) })
	err := s.link.send(s.link.waitFrame()) // tells the slave how often this node needs a heartbeat
	for err == nil {
		select {
		case r := <-s.requests:
			err = s.link.sendJSON(kindRead, r)
		case <-ctx.Done():
			return nil
		}
	}
	return err
}

func (s *supplier) receive() error {
	for {
		b, err := s.next(kindReadHead)
		if err != nil {
			return err
		}
		head, err := decode[readHead](kindReadHead, b)
		if err != nil {
			return err
		}
		results := s.take(head.ID)
		if results == nil || head.Size < 0 || head.Size > s.maxSize {
			return fmt.Errorf("%w: an answer of %d bytes to request %d", errWire, head.Size, head.ID)
		}
		result := supplied{answer: remote.Answer{First: head.First, Next: head.Next, Corrupt: head.Corrupt}}
		if result.answer.Records, err = s.receiveRecords(head.Size); err != nil {
			return err
		}
		if head.Error != "" {
			result.err = fmt.Errorf("%.500q", head.Error)
		}
		results <- result
		<-s.slots
	}
}

// receiveRecords receives the parts of an answer. Beyond the usual size, memory grows only with the received bytes.
func (s *supplier) receiveRecords(size int64) ([]byte, error) {
	records := make([]byte, 0, min(size, 2*remote.MaxBytes))
	for int64(len(records)) < size {
		b, err := s.next(kindReadPart)
		if err != nil {
			return nil, err
		}
		if int64(len(records)+len(b)) > size {
			return nil, fmt.Errorf("%w: more than %d bytes of records", errWire, size)
		}
		records = append(records, b...)
	}
	return records, nil
}

// next returns the content of the next frame that is no heartbeat, which must be of a kind.
func (s *supplier) next(want kind) ([]byte, error) {
	for {
		k, b, err := s.link.in.next()
		switch {
		case err != nil || k == want:
			return b, err
		case k != kindWait:
			return nil, fmt.Errorf("%w: kind %d instead of %d", errWire, k, want)
		}
	}
}
