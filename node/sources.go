package node

import (
	"context"
	"errors"

	"github.com/warmlog/warmlog/internal/store/sources"
)

// Source is a node whose limits keep much more than those of another one. Readers of the messages that only a source
// has wait while it is absent. docs/retention.md describes how a node becomes one.
type Source struct {
	Name  string `json:"name"`  // Options.Replication.Name
	Start int64  `json:"start"` // physical offset where its log begins, as last reported
}

// QueueLoss is what a queue loses with a source: the messages from the offset From up to, but not including, To. It is
// an upper bound if that source had not reported its last deletions.
type QueueLoss struct {
	Topic   string `json:"topic"`
	QueueID int32  `json:"queue"`
	From    int64  `json:"from"`
	To      int64  `json:"to"`
	// Unread has the number of these messages that each group has not consumed.
	Unread map[string]int64 `json:"unread,omitempty"`
}

// SourceLoss returns what [Node.GiveUpSource] would lose, and changes nothing. It has the same errors.
func (n *Node) SourceLoss(ctx context.Context, name string) ([]QueueLoss, error) {
	return n.lossOf(ctx, name, false)
}

// GiveUpSource ends the wait for a source that is lost, and returns the messages that only it had, by topic and queue.
// Their readers get a report of the gap, and go on. The decision outlasts restarts and promotions. If the node connects
// again after all, the messages that it still has can be read again.
//
// A slave returns a [*NotMasterError]. The error is warmlog.ErrInvalid for a node that is connected, or is not among
// [Status].Sources. If only the save fails, the decision holds nevertheless. The call is safe to repeat.
func (n *Node) GiveUpSource(ctx context.Context, name string) ([]QueueLoss, error) {
	return n.lossOf(ctx, name, true)
}

func (n *Node) lossOf(ctx context.Context, name string, givesUp bool) ([]QueueLoss, error) {
	lags, err := n.Lags(ctx)
	if err != nil {
		return nil, err
	}
	if !n.replication.IsMaster() {
		return nil, n.wrongRole()
	}
	do := n.router.LossOf
	if givesUp {
		do = n.router.GiveUp
	}
	losses, err := do(ctx, name, lags)
	if errors.Is(err, sources.ErrRefused) {
		return nil, invalidError(err.Error())
	}
	var all []QueueLoss
	for _, loss := range losses {
		all = append(all, QueueLoss(loss))
	}
	return all, err
}
