package remoting

import (
	"io"
	"sync"
	"time"
)

// Body is a body that is written without a copy, like a *getmessage.Batch.
type Body interface {
	// WriteFrame writes the header of a frame, then the body.
	WriteFrame(w io.Writer, header []byte) (int64, error)
	// Bytes returns the size of the body.
	Bytes() int64
	// Copied returns the bytes of memory that are in use only for this answer, until it is written.
	Copied() int64
}

// copyableBody is a body of the broker, which does not depend on the wait of [Ticket.AnswerWith].
type copyableBody interface {
	// AppendPulled appends the body. It returns false if that cannot be read.
	AppendPulled(dst []byte) ([]byte, bool)
}

// A small body is copied if it can then share a write with other answers. A write takes as long as a copy of 100 KiB.
const (
	maxCopiedBody = 16 << 10           // bytes
	maxSharedOut  = chunkBytes * 3 / 4 // bytes of Conn.out, so that its buffer is used again
)

var bodyCopies = sync.Pool{New: func() any { return new([maxCopiedBody]byte) }}

// sharesWrite reports whether a body of some bytes can be written together with other answers.
func (c *Conn) sharesWrite(bytes int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	hasRoom := bytes <= maxCopiedBody && int64(c.chunked+len(c.out))+bytes <= maxSharedOut
	return hasRoom && (c.flushing || c.tasks.HasWaiting())
}

// answerWith queues a copy of an answer, or else writes it.
func (c *Conn) answerWith(p *pendingRequest, cmd *Command, body Body) error {
	if copyable, ok := body.(copyableBody); ok && c.sharesWrite(body.Bytes()) {
		buffer := bodyCopies.Get().(*[maxCopiedBody]byte)
		defer bodyCopies.Put(buffer)
		whole := *cmd
		if whole.Body, ok = copyable.AppendPulled(buffer[:0]); ok { // without mu, because a page can fault
			return c.answer(p, &whole)
		}
	}
	return c.writeAnswer(p, cmd, body)
}

// writeAnswer writes the queued frames and an answer. It returns when all of it was written.
func (c *Conn) writeAnswer(p *pendingRequest, cmd *Command, body Body) error {
	head := AppendHead(make([]byte, 0, 512), cmd, int(body.Bytes()))
	if c.checkFrame(cmd, len(head), body.Bytes()) != nil {
		return c.answer(p, tooLarge(cmd, len(head)+int(body.Bytes())))
	}
	// The time counts from here: by reading slowly, a peer must not keep the memory and the files of many bodies.
	since, copied := time.Now(), int(body.Copied())+cap(head)
	if err := c.addMemory(copied); err != nil {
		c.finish(p)
		return err
	}
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	c.mu.Lock()
	queued, err := c.takeQueuedLocked(), c.err // an ended connection has no frames
	c.mu.Unlock()
	if err == nil {
		err = c.writeQueued(since, queued, func(last []byte) error {
			if len(last) > 0 {
				head = append(last, head...)
			}
			w := c.writer
			if c.progress.Add(1); p.reserved.Load() > pieceBytes {
				w = pieceWriter{c}
			}
			_, err := body.WriteFrame(w, head)
			return err
		})
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.addMemoryLocked(-copied)
	c.finishLocked(p)
	return err
}
