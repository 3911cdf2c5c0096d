package remoting

import (
	"errors"
	"net"
	"time"

	"github.com/warmlog/warmlog/internal/broker/advice"
)

// A newcomer is an accepted connection that has not sent a whole frame yet. Any client can open many, so they must
// not take what other connections need. They have seconds instead of Options.Idle, their handshakes have a budget of
// their own, and they give up their place when the server has none for a new connection.

// stepTime limits each step of a newcomer: its silence, each round of its TLS handshake, and each growth of its
// first frame.
const stepTime = 15 * time.Second

var errDisplaced = errors.New("it has sent no request, and a new connection needs its place")

// beginStep gives a newcomer the time for one step.
func (c *Conn) beginStep() error {
	return c.conn.SetDeadline(time.Now().Add(min(stepTime, c.o.FirstRequest)))
}

// awaitFirstByte waits until a newcomer begins a handshake or a frame.
func (c *Conn) awaitFirstByte() error {
	if err := c.conn.SetDeadline(time.Now().Add(c.o.FirstRequest)); err != nil {
		return err
	}
	if err := c.in.fill(1); err != nil {
		return err
	}
	return c.beginStep()
}

// awaitFirstFrame returns when a newcomer has become an ordinary connection. Its first frame is then buffered.
func (c *Conn) awaitFirstFrame() error {
	if err := c.awaitFirstByte(); err != nil {
		return err
	}
	if err := c.detectTLS(); err != nil {
		return err
	}
	if c.refusal != nil {
		return c.refuse(c.refusal)
	}
	// A large message can take long on a slow link. The buffer grows fourfold, so a frame has only a few steps.
	c.in.addMemory = func(bytes int) error { return errors.Join(c.addMemory(bytes), c.beginStep()) }
	_, err := c.in.peek()
	c.in.addMemory = c.addMemory
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isNewcomer = false
	if c.memory > uncountedMemory {
		c.o.memory.settle(c)
	}
	return nil
}

// refuse answers the first request of a newcomer with the reason, which the client can then report.
func (c *Conn) refuse(reason error) error {
	var request Command
	frame, err := c.in.next()
	if err == nil && c.decode(frame, &request) == nil && request.IsAnswer() { // see Conn.announce
		_ = c.conn.SetDeadline(time.Now().Add(c.o.Idle)) // after an error the read fails, too
		frame, err = c.in.next()
	}
	if err == nil && c.decode(frame, &request) == nil && !request.IsOneWay() && !request.IsAnswer() {
		_, _ = c.writer.Write(Append(nil, &Command{ // the connection ends in any case
			Code: NoPermission, Remark: advice.ForBroker(reason.Error()),
			Opaque: request.Opaque, Flag: flagAnswer, Encoding: request.Encoding, Version: Version,
		}))
	}
	return reason
}

// serveAsClient reads the connection of a client until it ends.
func (c *Conn) serveAsClient() {
	defer time.AfterFunc(stepTime/3, c.announce).Stop()
	_ = c.serve(nil) // callers learn from Call and Done that the connection has ended
}

// announce ends the silence of a client that has not sent a request yet, so that a server keeps its connection. It
// sends an answer that belongs to no request, which servers ignore.
func (c *Conn) announce() {
	if c.opaque.Load() == 0 {
		_ = c.send(&Command{Flag: flagAnswer, Opaque: noOpaque}) // fails if the connection has ended
	}
}

// settle removes a connection from the newcomers.
func (s *Server) settle(c *Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if place := s.conns[c]; place != nil {
		s.newcomers.Remove(place) // does nothing the second time
	}
}

// displaceNewcomer closes the oldest newcomer, and reports whether there was one. Its file descriptor is then free.
func (s *Server) displaceNewcomer() bool {
	s.mu.Lock()
	oldest := s.newcomers.Front()
	if oldest == nil {
		s.mu.Unlock()
		return false
	}
	c := s.newcomers.Remove(oldest).(*Conn)
	delete(s.conns, c)
	s.mu.Unlock()
	_ = c.closeWith(errDisplaced) // it may have ended before
	s.countRejected(&s.counters.refused, "too many connections: one is closed", c.conn, errDisplaced)
	return true
}

// leaveReserve returns the connection with a file descriptor that is not reserved, or false if the server has none.
func (s *Server) leaveReserve(conn net.Conn) (_ net.Conn, ok bool) {
	if !usesReservedDescriptor(conn) {
		return conn, true
	}
	file, err := conn.(*net.TCPConn).File()
	if err != nil {
		return conn, false
	}
	defer file.Close()
	if !s.displaceNewcomer() {
		return conn, false
	}
	moved, err := net.FileConn(file) // gets the lowest free descriptor
	if err != nil {
		return conn, false
	}
	_ = conn.Close() // the socket stays open
	return moved, !usesReservedDescriptor(moved)
}
