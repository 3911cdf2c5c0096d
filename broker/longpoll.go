package broker

import (
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog/broker/internal/clients"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/getmessage"
)

// longPolls are the pulls of one connection that wait for messages.
type longPolls struct {
	client string // id of the client in its last heartbeat; only the connection's handler uses it
	// handling keeps the calls of Broker.handle and Broker.gone apart if Options.Wrap postpones requests.
	handling sync.Mutex
	// copying counts the connection's pulls that read, or whose unwritten answers have records from disk.
	copying atomic.Int32

	mu     sync.Mutex
	pulls  map[*pullRequest]func() bool // each with the function that cancels its wait; guarded by mu
	closed bool                         // the connection has ended; guarded by mu
}

// longPollsOf returns the long polls of a connection. Only its handler may call it.
func longPollsOf(c *remoting.Conn) *longPolls {
	l, ok := c.Value.(*longPolls)
	if !ok {
		l = new(longPolls)
		c.Value = l
	}
	return l
}

// startLongPoll postpones the answer until there is a message, or the deadline is over.
func (p *pullRequest) startLongPoll() {
	l := p.longPolls
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		p.drop()
		return
	}
	if l.pulls == nil {
		l.pulls = map[*pullRequest]func() bool{}
	}
	p.b.work.Add(1) // until wake or cancelAll
	if !p.waited {
		_ = p.ticket.AddMemory(-goroutineBytes) // the goroutine ends
	}
	p.waited = true
	l.pulls[p] = p.b.store.Register(&p.req, p.deadline, func(w getmessage.Woken) { go p.wake(w) })
	p.b.traffic.AddLongPolls(1)
}

// wake serves a waiting pull.
func (p *pullRequest) wake(w getmessage.Woken) {
	defer p.b.work.Done()
	p.longPolls.mu.Lock() // also waits until startLongPoll has stored the pull
	delete(p.longPolls.pulls, p)
	p.longPolls.mu.Unlock()
	p.b.traffic.AddLongPolls(-1)
	if p.groupSubscription != nil {
		now, _, ok := p.b.consumers.Subscription(p.req.Group, p.req.Topic)
		p.subscriptionChanged = ok && now != *p.groupSubscription
	}
	p.checkPosition() // before messages of a new epoch are passed over
	if !p.subscriptionChanged && !p.moved && (w.Cause == getmessage.Arrived || w.Cause == getmessage.TimedOut) {
		p.req.Offset = w.Offset
	}
	p.serve()
}

// Wake serves the selected pulls now, because their answer may have changed.
func (l *longPolls) Wake(selected clients.Pulls) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for p, cancel := range l.pulls {
		if selected.Includes(p.req.Group, p.req.Topic, p.req.QueueID) && cancel() {
			go p.wake(getmessage.Woken{Cause: getmessage.Changed})
		}
	}
}

// cancelAll drops all waiting pulls. The connection has ended.
func (l *longPolls) cancelAll() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	for p, cancel := range l.pulls {
		if cancel() {
			p.b.traffic.AddLongPolls(-1)
			p.b.work.Done()
			p.drop()
		}
	}
	l.pulls = nil
}

// drop frees the ticket of a pull whose connection has ended.
func (p *pullRequest) drop() { _ = p.ticket.Answer(&remoting.Command{}) }
