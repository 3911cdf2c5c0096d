// Package pipeline processes the records of a scan in several goroutines: a recovered store adds them to the queues in
// one, and to the index in another. Opening a store after a kill is 1.2 times as fast with it on two cores.
package pipeline

import (
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog/message"
)

// Pipeline passes records through its stages. The methods are for the goroutine that scans.
type Pipeline struct {
	now chunk // the chunk that is filled
	// full has chunks for the first stage, done those to fill again.
	full, done chan chunk
	// pending counts full chunks that are not finished.
	pending sync.WaitGroup
	failed  atomic.Pointer[error] // error of a stage; the others then stop
	ended   sync.WaitGroup
}

// chunk has the records of a scanner's buffer.
type chunk struct {
	records []message.View
	buf     []byte // nil: the scanner still uses it
}

// New starts a pipeline. Each stage has a goroutine, and is called with the records in order, until one fails.
func New(stages ...func(*message.View) error) *Pipeline {
	chunks := 2 + len(stages) // one for each stage, one to fill, and one in between
	p := &Pipeline{full: make(chan chunk, chunks), done: make(chan chunk, chunks)}
	for range chunks - 1 {
		p.done <- chunk{}
	}
	in := p.full
	for i, stage := range stages {
		out := make(chan chunk, chunks)
		last := i == len(stages)-1
		from := in
		p.ended.Go(func() {
			defer close(out)
			for c := range from {
				p.each(stage, c.records)
				if !last {
					out <- c
					continue
				}
				if c.buf != nil {
					p.done <- chunk{c.records[:0], c.buf}
				}
				p.pending.Done()
			}
		})
		in = out
	}
	return p
}

func (p *Pipeline) each(stage func(*message.View) error, records []message.View) {
	for i := range records {
		if p.failed.Load() != nil {
			return
		}
		if err := stage(&records[i]); err != nil {
			failure := err // Err itself would escape to the heap for each record
			p.failed.Store(&failure)
		}
	}
}

// Put adds a record. Its bytes must not change until the buffer is traded.
func (p *Pipeline) Put(v *message.View) { p.now.records = append(p.now.records, *v) }

// Trade takes a full buffer from the scanner, and returns an empty one.
func (p *Pipeline) Trade(used []byte) []byte {
	p.now.buf = used
	p.hand()
	p.now = <-p.done
	return p.now.buf
}

func (p *Pipeline) hand() {
	p.pending.Add(1)
	p.full <- p.now
}

// Drain waits until the stages have processed all records, or one has failed.
func (p *Pipeline) Drain() error {
	p.now.buf = nil
	p.hand()
	p.now = chunk{}
	p.pending.Wait()
	return p.Err()
}

// Err returns the error of a failed stage, or nil.
func (p *Pipeline) Err() error {
	if err := p.failed.Load(); err != nil {
		return *err
	}
	return nil
}

// Close stops the goroutines. Records that were not drained may be skipped.
func (p *Pipeline) Close() {
	close(p.full)
	p.ended.Wait()
}
