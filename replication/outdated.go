package replication

import (
	"errors"
	"time"
)

// documentsSettle is the time that a master has for answering the documents of a slave that connects. The protocol has
// no end of the first exchange: a master sends no document that the slave has sent first in the same or a higher
// version. It merges that one, and sends the result only if it differs.
const documentsSettle = 2 * time.Second

var (
	errNoMaster    = errors.New("this node is not connected to a master")
	errNoDocuments = errors.New("this slave has not received the documents of its master yet")
)

// outdated returns why this node may lack changes of a document that its master has made. It returns nil for a master
// that has compared its log with its replicas.
func (n *Node) outdated(document string) error {
	if n.master.open.Load() {
		return nil
	}
	if n.leading.Load() {
		return ErrStarting
	}
	p := n.following.Load()
	joined := p.joined.Load()
	switch {
	case joined == nil || p.gone.Load():
		return errNoMaster
	case joined.wasFull && p.written.Load() >= 0: // the master sends the log after the documents: see awaitDocuments
		return nil
	case joined.docs.isCurrent(document, joined.at):
		return nil
	}
	return errNoDocuments
}

// joining describes the moment at which a slave has begun to follow.
type joining struct {
	from    int64 // physical offset at which the copy has begun
	at      int64 // clock time
	docs    *exchange
	wasFull bool // in its hello
}

// isCurrent reports whether this node has handled the other node's version of a document, or that node evidently has
// nothing to add. The exchange has begun at a clock time.
func (x *exchange) isCurrent(name string, began int64) bool {
	if _, isReceived := x.received.Load(name); isReceived || x.isSettled.Load() {
		return true
	}
	isQuiet := !x.isAssembling.Load() && len(x.backlog) == 0 && !x.isPending()
	if isQuiet && clock()-began >= int64(documentsSettle) {
		x.isSettled.Store(true) // later documents are news, as on any connection
	}
	return x.isSettled.Load()
}
