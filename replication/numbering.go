package replication

import (
	"context"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
)

// A log that begins above 0 cannot tell where a queue without a record in it continues. So a node that copies such a
// log asks for the numbering of the queues after the welcome, and adopts it before its first acknowledgement. It asks
// at each connection until its store has one. That covers a crash, and a copy that was made without it.

const (
	// numberingRows is the number of queues in a frame.
	numberingRows = 256
	// A queue counts with its topic and numberingRowSize bytes. maxNumbering is enough for three million queues.
	numberingRowSize = 64
	maxNumbering     = 256 << 20
)

// numbering is a frame of kind kindNumbering. A request has only At, the beginning of the log that needs it.
type numbering struct {
	// At is the physical offset to which the queues belong: that of the request, or the beginning of the sender's log
	// if that is higher. -1: the sender's log is too short.
	At     int64                `json:"at"`
	Queues []consumequeue.Start `json:"queues,omitempty"`
	More   bool                 `json:"more,omitempty"` // another frame follows
}

// answerNumbering handles a request for the numbering.
func (s *server) answerNumbering(b []byte) error {
	request, err := decode[numbering](kindNumbering, b)
	if err != nil {
		return err
	}
	if s.proof.Load() == nil || s.numbered {
		return fmt.Errorf("%w: a request for the numbering outside the handshake", errWire)
	}
	s.numbered = true
	s.link.work.Go(func() { // the receiving goroutine must notice if the other node falls silent
		if err := s.sendNumbering(request.At); err != nil {
			_ = s.n.refuse(s.link, err) // the other node ends the connection
		}
	})
	return nil
}

// sendNumbering sends the numbering for a log that begins at a physical offset.
func (s *server) sendNumbering(begin int64) error {
	frame := numbering{At: max(begin, s.n.log.Ends().Min)}
	list, err := s.n.log.Numbering(s.n.ctx, frame.At)
	if errors.Is(err, warmlog.ErrBeyond) {
		frame.At = -1
	} else if err != nil {
		return err
	}
	for {
		count := min(len(list), numberingRows)
		frame.Queues, list = list[:count], list[count:]
		frame.More = len(list) > 0
		if err := s.link.sendJSON(kindNumbering, frame); err != nil || !frame.More {
			return err
		}
	}
}

// awaitedNumbering is the answer to a request, as far as it has arrived.
type awaitedNumbering struct {
	welcome    welcome // waits for the answer
	at         int64
	queues     []consumequeue.Start
	bytes      int
	isComplete bool
}

// welcomed starts the copy, or first asks for the numbering.
func (c *copier) welcomed(ctx context.Context, w *welcome) error {
	begin := c.n.log.Ends().Min
	if w.StartOver {
		begin = w.From
	}
	c.compareTombstones(w)
	isNumbered := begin == 0 || !w.StartOver && c.n.log.IsNumbered()
	if isNumbered && !c.restoresQueues(w) { // a deleted queue has lost its numbering
		return c.begin(ctx, w)
	}
	c.numbering = &awaitedNumbering{welcome: *w}
	return c.link.sendJSON(kindNumbering, numbering{At: begin})
}

// receiveNumbering handles a frame of the answer, and starts the copy after the last one.
func (c *copier) receiveNumbering(ctx context.Context, b []byte) error {
	frame, err := decode[numbering](kindNumbering, b)
	if err != nil {
		return err
	}
	got := c.numbering
	if got == nil || got.isComplete {
		return fmt.Errorf("%w: a numbering without a request", errWire)
	}
	for _, row := range frame.Queues {
		if got.bytes += len(row.Topic) + numberingRowSize; got.bytes > maxNumbering {
			return fmt.Errorf("%w: the numbering has more than %d bytes", errWire, maxNumbering)
		}
	}
	got.queues = append(got.queues, frame.Queues...)
	if frame.More {
		return nil
	}
	got.isComplete = true
	w := &got.welcome
	switch got.at = frame.At; {
	case w.StartOver && got.at != w.From:
		return fmt.Errorf("%w: the other log no longer begins at %d", errGone, w.From)
	case !w.StartOver && (got.at < 0 || got.at > w.Same.To): // the logs have no common part to which it applies
		c.numbering = nil
	}
	return c.begin(ctx, w)
}

// prepareLog starts the log over if the welcome says so, and corrects its archive, its tombstones, and its numbering if
// that has arrived. The log has been truncated already, and nothing is acknowledged yet.
func (c *copier) prepareLog(ctx context.Context, w *welcome) error {
	log := c.n.log
	var begin int64
	if w.StartOver {
		if err := c.n.startOver(ctx, w); err != nil {
			return err
		}
		begin = w.From
	}
	if err := c.n.joinArchive(w); err != nil {
		return err
	}
	if err := c.n.log.Archive.Adopt(w.Archive, begin); err != nil {
		return err
	}
	c.compareTombstones(w)
	c.tombstones = tombstones{}
	if err := c.n.adoptTombstones(ctx, c.corrections); err != nil {
		return err
	}
	got := c.numbering
	if got == nil {
		return nil
	}
	c.numbering = nil
	if err := c.n.adoptTombstones(ctx, c.expiredDeletions(ctx, got)); err != nil {
		return err
	}
	if err := log.AdoptNumbering(ctx, got.at, got.queues); err != nil {
		return err
	}
	return c.n.driver.step(ctx, nil) // a log that has started over has a new end
}
