package replication

import (
	"context"
	"fmt"
	"time"
)

// A master can be replaced without knowing it: a promotion may not reach it, and the voters end the term of a master
// that they take for dead. An append is safe from that, because a take-over first fences one of the slaves that would
// have to confirm it. But a call that writes nothing would answer from an outdated log.
//
// So such a call asks the same slaves. Each frame has the time of the master, and each acknowledgement repeats the time
// of the last frame. When enough slaves have repeated a time after the beginning of the call, none of them was fenced
// then, and so no other master had begun.

// frameTime returns the time for a frame to a slave. Unlike the clock, it rises with each question.
func (m *master) frameTime() int64 { return max(clock(), m.asked.Load()) }

// ask asks the slaves whether this master still leads in the time of some waiters. The result waits for their answers.
// Concurrent questions share their frames.
func (m *master) ask(ws *waiters) (wait func(context.Context) error) {
	deadline := time.Now().Add(m.n.o.AckTimeout)
	m.mu.Lock()
	asked := m.frameTime() + 1
	m.asked.Store(asked)
	m.mu.Unlock()
	for _, p := range *m.joined.Load() {
		signal(p.hurry)
	}
	m.count() // this master may need no slave
	isAnswered := func() bool { return ws.unreplaced.Load() >= asked }
	return func(ctx context.Context) error {
		ctx, cancel := context.WithDeadline(ctx, deadline)
		defer cancel()
		err := m.n.changed.Wait(ctx, func() bool { return isAnswered() || ws.isClosed() })
		switch {
		case isAnswered():
			return nil
		case err == nil:
			err = ErrClosed
		}
		return fmt.Errorf("%w: too few slaves have shown that this node is still the master: %w", ErrNotHeld, err)
	}
}

// withQuestion adds the request for an immediate answer to a heartbeat, if the master has asked since the last one.
func (s *server) withQuestion(heartbeat []byte, asked int64) []byte {
	if asked == s.asked {
		return heartbeat
	}
	s.asked = asked
	return append(heartbeat, questionFrame()...)
}
