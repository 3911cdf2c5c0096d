package node

import (
	"context"
	"errors"

	"github.com/warmlog/warmlog/internal/store/sources"
)

// Source is a node whose limits keep much more than those of another one. Readers of the messages that only a source
// has wait while it is absent: see docs/history.md#sources.
//
// # Which nodes are sources
//
// The master compares each node with each other one, by the limit that ends the log of the other one:
//
//   - That is the size if the other node has a limit of size, and either has no MaxAge or has filled half of that size.
//     The size is Retention.MaxBytes, or the share of the disk in Retention.DeleteAbove. A source has no limit of size,
//     or one that is at least twice as large, and larger by more than two segments.
//   - Otherwise it is the age. A source has no MaxAge, or one that is at least twice as long. If the other node has
//     neither limit, nothing ends its log, and no node keeps more.
//
// So nodes with about the same limits are no sources. A master without MaxAge and a slave with a large disk and a
// MaxAge can both be sources, each by one of the rules. That delays no reader, because readers wait only for a source
// whose log begins before that of the master. A node stays a source for as long as it has older messages than another
// one, even if the limits change or it returns under a new name.
//
// Each node saves the sources, with the first offset of each queue at each of them. Lags count from that offset. The
// node that deletes the last copy of a message logs "unread messages deleted", so look for that warning at the source,
// too. If two sources have a record, it counts as corrupt only if it is corrupt at both.
//
// The master applies the age of a topic by trims, and finds only the messages in its own log. If that age is longer
// than the master's log lasts, the topic's messages therefore stay at the source until it deletes their segment.
//
// # While a source is absent
//
// Pulls, [Node.Consume] and work queues wait only in the queues whose next message needs the source. The start of a new
// group at the first message, and a search, reset or trim by time, wait until their context ends, and then store
// nothing. Lags, TrimConsumed, and trims and resets by offset go on. A source also counts as absent while another store
// runs under its name, but not while its disk is full.
//
// Readers of expired messages wait for a slave that is no source only until it has been disconnected for 5 s. After a
// start or a promotion, the master gives such slaves the same time to connect. Readers of a corrupt record wait for
// such a slave for an hour, and for a source without limit: see docs/backup.md#corruption. A start or a promotion of
// the master begins that hour again. Lookups, searches and Store.Messages wait only for the connected nodes, for up to
// 5 s, and then return the error. A corrupt record of the journal pauses timers and work queues in the same way, but
// only until the master refuses appends for lack of space.
//
// # A node without replication
//
// No source can connect to a master that has none of Listen, Master and Lease in [Options].Replication. So its readers
// and its retention wait for no node. Readers get a report of the gap. A warning of [Open], and [Node.SourceLoss],
// count the unread messages of each group, except for work queues. [Status] still lists the sources, which count again
// when the node is opened with replication. An archive counts all the time.
//
// # Slaves whose older messages cannot be read
//
// The master skips the older messages of a slave at once, and logs a warning, if it has [Options].NoSlaveRead or if the
// slave is a RocketMQ broker. A broker also skips them if its routing lacks the rule able.
type Source struct {
	Name  string `json:"name"`  // Options.Replication.Name
	Start int64  `json:"start"` // physical offset where its log begins, as last reported
}

// QueueLoss is what a queue loses with a source: the messages from the offset From up to, but not including, To. It is
// an upper bound if that source had not reported its last deletions, or if another store runs under its name. A queue
// has a further QueueLoss for each run of corrupt messages that wait for the node.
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

// GiveUpSource ends the wait for a node that is lost, and returns the messages that only it had, by topic and queue.
// It is a source, any node that may have a corrupt record intact, or one for which the archive keeps replaced objects.
// The readers of those messages get a report of the gap, and go on. The decision outlasts restarts and promotions. If
// the node connects again after all, the messages that it still has can be read again.
//
// If another store runs under the name of a source, the call gives up the former store, and the new one takes its
// place.
//
// A slave returns a [*NotMasterError]. The error is warmlog.ErrInvalid for a node that is connected or unknown. If only
// the save fails, the decision holds nevertheless. The call is safe to repeat while no node of that name connects.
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
