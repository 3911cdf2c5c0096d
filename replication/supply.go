package replication

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/base/backoff"
	"github.com/warmlog/warmlog/internal/files/remote"
)

// A slave supplies the records that its master fetches for readers: see package remote. They travel on a second
// connection, so that they never queue in front of the log or an acknowledgement. The slave opens it like the first
// one, with the same TLS and secret, and proves with the ticket in its welcome that it follows. The second connection
// ends before the slave accepts another ticket, so its log is a part of the master's for as long as it supplies
// records. It also ends with the first connection, unless that has ended because the slave is full: see full.go.
//
//	master                              slave
//	                                ◀── hello with the purpose toSupply
//	kindRead ────────────────────────▶
//	                                ◀── kindReadHead, and kindReadPart until the records are complete
//
// Answers come in any order. This file has the slave's end, and supplier.go the master's.

const (
	// maxReads limits the requests that a slave has not answered yet. With 1,000 queues an answer has about 36 KB, so
	// 80 MB/s need 130 open requests at a round trip of 60 ms (BenchmarkFetch).
	maxReads = 256
	// maxAnswers limits the requests that a slave answers at the same time, and so its memory for them.
	maxAnswers = 16
)

// read is the content of a frame of kind kindRead: a [remote.Request]. Names need not be UTF-8.
type read struct {
	ID         uint64  `json:"id"`
	Group      []byte  `json:"group,omitempty"`
	Topic      []byte  `json:"topic"`
	Queue      int32   `json:"queue"`
	Offset     int64   `json:"offset"`
	End        int64   `json:"end"`
	Physical   int64   `json:"physical"`
	Floor      int64   `json:"floor,omitempty"`
	Dispatched int64   `json:"dispatched"`
	MaxBytes   int     `json:"maxBytes"`
	Rejected   []int64 `json:"rejected,omitempty"`
	FirstOnly  bool    `json:"firstOnly,omitempty"`
	IsRecord   bool    `json:"record,omitempty"`
}

func readOf(id uint64, r *remote.Request) read {
	return read{
		ID: id, Group: []byte(r.Group), Topic: []byte(r.Topic), Queue: r.QueueID, Offset: r.Offset, End: r.End,
		Physical: r.Physical, Floor: r.Floor, Dispatched: r.Dispatched, MaxBytes: r.MaxBytes, Rejected: r.Rejected,
		FirstOnly: r.FirstOnly, IsRecord: r.IsRecord,
	}
}

// request returns the request within the limits of this release.
func (r *read) request() *remote.Request {
	return &remote.Request{
		Name:   remote.Name{Group: string(r.Group), Topic: string(r.Topic), QueueID: r.Queue},
		Offset: r.Offset, End: r.End, Physical: r.Physical, Floor: r.Floor, Dispatched: r.Dispatched,
		MaxBytes: max(min(r.MaxBytes, remote.MaxBytes), 1),
		Rejected: r.Rejected[:min(len(r.Rejected), remote.MaxRejected)], FirstOnly: r.FirstOnly, IsRecord: r.IsRecord,
	}
}

// readHead is the content of a frame of kind kindReadHead: a [remote.Answer] without its records, or an error.
type readHead struct {
	ID      uint64             `json:"id"`
	First   int64              `json:"first"`
	Next    int64              `json:"next"`
	Size    int64              `json:"size"` // of the records
	Corrupt *remote.Corruption `json:"corrupt,omitempty"`
	Error   string             `json:"error,omitempty"`
}

// supplies runs the second connection of a slave. Only the goroutine that follows the master uses it. A nil value
// supplies nothing.
type supplies struct {
	n       *Node
	ticket  string // empty while nothing runs
	cancel  context.CancelFunc
	running sync.WaitGroup
	paused  bool // the last connection with the master has ended for lack of space
}

func (s *supplies) isPaused() bool { return s != nil && s.paused }

// beforeWelcome ends the supply unless the log goes on as it is, in the same term of the same master.
func (s *supplies) beforeWelcome(w *welcome) {
	if s != nil && (w.Ticket != s.ticket || w.StartOver) {
		s.stop()
	}
}

// start begins to supply the master at an address, unless that has gone on during a pause.
func (s *supplies) start(address, ticket string) {
	if s == nil || s.ticket != "" || ticket == "" || !s.n.log.IsNode {
		return
	}
	ctx, cancel := context.WithCancel(s.n.ctx)
	s.ticket, s.cancel = ticket, cancel
	s.running.Go(func() { s.n.supplyMaster(ctx, address, ticket) })
}

// afterConnection takes the error that has ended the first connection.
func (s *supplies) afterConnection(err error) {
	if s.paused = errors.Is(err, warmlog.ErrNoSpace); !s.paused {
		s.stop()
	}
}

func (s *supplies) stop() {
	if s.ticket != "" {
		s.cancel()
		s.running.Wait()
		s.ticket = ""
	}
}

// supplyMaster answers the requests of the master at an address, until ctx ends.
func (n *Node) supplyMaster(ctx context.Context, address, ticket string) {
	var logged causes
	var pauses backoff.Backoff
	for {
		began := time.Now()
		err := n.connect(ctx, address, func(ctx context.Context, l *link) error { return n.supply(ctx, l, ticket) })
		if time.Since(began) >= time.Second {
			pauses.Reset()
		}
		if sleep(ctx, pauses.Next(minRetry, refusedRetry)); ctx.Err() != nil { // usually the first connection ends, too
			return
		}
		if logged.isNew(err) {
			n.o.Logger.Info("no connection on which the master can fetch backlogs, retrying", "error", err)
		}
	}
}

// supply answers the requests on one connection.
func (n *Node) supply(ctx context.Context, l *link, ticket string) error {
	if _, err := n.greet(l); err != nil {
		return err
	}
	h := hello{
		versions: spoken, Purpose: toSupply, Cluster: n.o.Cluster, Name: n.o.Name,
		DeadAfter: n.o.DeadAfter, Ticket: ticket, Reads: maxReads,
	}
	if err := l.sendJSON(kindHello, h); err != nil {
		return err
	}
	s := &supplying{n: n, link: l, reads: make(chan read, maxReads), rate: rate{perSecond: n.o.Rate}}
	return l.duplex(ctx, s.receive, func(ctx context.Context) error {
		for range maxAnswers {
			l.work.Go(func() { s.answerAll(ctx) })
		}
		l.sendHeartbeats(ctx, l.waitFrame)
		return nil
	})
}

// supplying is the slave's end of a connection for fetches.
type supplying struct {
	n     *Node
	link  *link
	reads chan read

	sending sync.Mutex // held while the frames of one answer are sent
	rate    rate       // guarded by sending
	frames  []byte     // guarded by sending
}

func (s *supplying) receive() error {
	for {
		k, b, err := s.link.in.next()
		switch {
		case err != nil:
			return err
		case k == kindWait:
			s.link.receiveWait(b)
			continue
		case k == kindRefuse:
			return s.link.refusal(b)
		case k != kindRead:
			return fmt.Errorf("%w: kind %d instead of a request for records", errWire, k)
		}
		r, err := decode[read](k, b)
		if err != nil {
			return err
		}
		select {
		case s.reads <- r:
		default:
			return fmt.Errorf("%w: more than %d requests for records", errWire, maxReads)
		}
	}
}

// answerAll answers requests until ctx ends.
func (s *supplying) answerAll(ctx context.Context) {
	for {
		select {
		case r := <-s.reads:
			s.answer(ctx, &r)
		case <-ctx.Done():
			return
		}
	}
}

// supplyBuffers keeps a backlog from causing garbage collections at the slave.
var supplyBuffers = sync.Pool{New: func() any { return new([]byte) }}

// answer ignores the errors of writes, which the receiving goroutine gets, too.
func (s *supplying) answer(ctx context.Context, r *read) {
	buffer := supplyBuffers.Get().(*[]byte)
	defer supplyBuffers.Put(buffer)
	a, err := s.n.log.Supplier.Supply(ctx, r.request(), (*buffer)[:0])
	if err != nil {
		_ = s.send(ctx, readHead{ID: r.ID, Error: err.Error()}, nil)
		return
	}
	head := readHead{ID: r.ID, First: a.First, Next: a.Next, Size: int64(len(a.Records)), Corrupt: a.Corrupt}
	_ = s.send(ctx, head, a.Records)
	if cap(a.Records) <= 2*remote.MaxBytes {
		*buffer = a.Records
	}
}

// send sends an answer. Its head shares a write with the first part.
func (s *supplying) send(ctx context.Context, head readHead, records []byte) error {
	pending, err := encode(kindReadHead, head)
	s.sending.Lock()
	defer s.sending.Unlock()
	for err == nil && len(pending)+len(records) > 0 {
		n := min(len(records), blockSize)
		if err := s.rate.wait(ctx, n); err != nil {
			return err
		}
		s.frames = append(s.frames[:0], pending...)
		if n > 0 {
			s.frames = append(append(s.frames, make([]byte, headSize)...), records[:n]...)
			seal(s.frames[len(pending):], kindReadPart)
		}
		pending, records, err = nil, records[n:], s.link.send(s.frames)
	}
	return err
}
