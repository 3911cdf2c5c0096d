package node

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/calls"
	"github.com/warmlog/warmlog/internal/node/jobs"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/node/workgroups"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/schedule"
)

// ErrUnknownOutcome comes with the error of a forwarded call that may have taken effect, or may still do so: see
// [Options].Forward. After any other error such a call has had no effect.
//
// It usually means that the context has ended, or that the node was closed, while the call was on its way. It is also
// the error if the answer was lost, and the next master cannot find out from its log, because retention has deleted
// that part or it is corrupt. The same holds for a batch that fills a segment to its last few hundred bytes, and so
// leaves no room for the name of its call.
var ErrUnknownOutcome = calls.ErrUnknownOutcome

// startCalls makes the node take the calls of the others, which it does whether it forwards its own or not.
func (n *Node) startCalls(forwards bool) {
	server := calls.NewServer(n.store, n.lifecycle.Ready, n.prepareCall)
	n.calls = &calls.Node{Client: calls.NewClient(n.store), Server: server, Forwards: forwards}
	calls.Handle(server, calls.Put, n.servePut)
	calls.HandleInOrder(server, calls.Put, n.beginPut)
	calls.Handle(server, calls.PutAgain, n.servePut)
	calls.Handle(server, calls.Trim, n.serveTrim)
	calls.Handle(server, calls.DescribeTopic, n.serveDescribeTopic)
	calls.Handle(server, calls.ChangeTopic, n.serveChangeTopic)
	calls.Handle(server, calls.DeleteTopic, n.serveDeleteTopic)
	calls.Handle(server, calls.DeleteGroup, func(ctx context.Context, _ *calls.Call, group *name) (calls.Value, error) {
		return nil, workgroups.Delete(ctx, n.store, string(*group))
	})
	calls.Handle(server, calls.Operate, n.serveOperate)
	jobs.Serve(server, n.store)
}

// name is the request of a call that only names a topic or a group.
type name string

func (s *name) Code(c *calls.Codec) { c.String((*string)(s)) }

// Calls implements calls.Owner.
func (f forStore) Calls() *calls.Node { return f.node.calls }

// standby is the scheduler that a node opens for itself, because any node can become the master that has to deliver
// timers and hand out jobs. A store has only one scheduler, so this one gives way to one that the user opens.
type standby struct {
	mu        sync.Mutex
	scheduler *schedule.Scheduler // nil: none is open; guarded by mu
	isClosed  bool                // guarded by mu
}

// prepareCall opens the standby scheduler if a call needs one.
func (n *Node) prepareCall(kind calls.Kind) error {
	if !kind.NeedsScheduler() {
		return nil
	}
	return n.openStandby()
}

func (n *Node) openStandby() (err error) {
	s := &n.standby
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isClosed {
		return warmlog.ErrClosed
	}
	if journal.Find(n.store) != nil {
		return nil
	}
	o := schedule.Options{Logger: n.lifecycle.Logger()}
	parts.SetStandby(&o)
	if s.scheduler, err = schedule.Open(n.store, o); err != nil {
		return fmt.Errorf("the master has no scheduler: %w", err)
	}
	return nil
}

// ReplaceStandby implements parts.Node.
func (f forStore) ReplaceStandby(open func() error) error {
	s := &f.node.standby
	s.mu.Lock()
	defer s.mu.Unlock()
	return errors.Join(s.closeLocked(), open())
}

func (s *standby) close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isClosed = true
	return s.closeLocked()
}

func (s *standby) closeLocked() error {
	if s.scheduler == nil {
		return nil
	}
	defer func() { s.scheduler = nil }()
	return s.scheduler.Close()
}
