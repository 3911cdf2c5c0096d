package node

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/topicwatch"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/message"
)

// ConsumeOptions select the messages of [Node.Consume]. Topic and Group are required.
type ConsumeOptions struct {
	// Topic does not have to exist yet.
	Topic string
	// Group is the name under which the offsets are committed, of 1 to 255 bytes.
	Group string
	// Start is where a new group begins. By default that is the first message of each queue.
	Start Start
	// Queues limits the loop to some queues, so that several loops of a group can share a topic. Empty: all queues,
	// including later ones.
	Queues []int32

	// Durable makes the loop wait after each batch until its commit is durable, so that a crash repeats at most the
	// last batch. If appends wait for slaves, that also holds for each change of the role, and the loop waits while
	// slaves are missing. Without Durable, a crash repeats the messages since the last save: see
	// [Options].SaveInterval.
	//
	// Each batch then takes as long as a Flushed append. Loops share their syncs.
	Durable bool

	// Results, unless it is nil, makes the loop exactly once. handle adds its results there. The loop appends them and
	// commits their input in one atomic batch, so no crash or fail-over stores a result twice, or commits without it.
	// handle can still get a batch again, but the results of only one call are stored. See warmlog.PutOptions.Commit.
	// It gets the next batch only when readers see the results of the earlier ones, also at a new master.
	//
	// The results of 32 messages must fit into a segment. If those of a larger batch do not, handle gets it again in
	// parts. A result that is a duplicate by its UniqueKey is left out, with a warning in the log.
	//
	// The loop waits while slaves are missing. With Durable it waits for the disk, too, which only matters to effects
	// outside of the log. On a full disk it reads the oldest segment first, and then waits until retention has deleted
	// that: see also [warmlog.ResultsTooLarge].
	Results *Results

	// Skip is called before the loop passes messages that it cannot deliver. If it returns nil, the loop goes on after
	// them. Otherwise Consume returns its error. If Skip is nil, Consume returns the [*GapError].
	Skip func(*GapError) error

	// MaxMessages, MaxBytes and Filter are those of [getmessage.Request]. By default a batch has at most 32 messages
	// and 256 KiB. Raise both fields for larger batches. Messages that the filter rejects count as consumed.
	MaxMessages int
	MaxBytes    int64
	Filter      getmessage.Filter
}

func (o *ConsumeOptions) check() error {
	for _, queue := range o.Queues {
		if err := checkQueue(o.Topic, queue); err != nil {
			return err
		}
	}
	return cmp.Or(checkQueue(o.Topic, 0), checkGroup(o.Group), o.Start.check())
}

// GapError describes messages that [Node.Consume] cannot deliver. With corrupt ones, it is a warmlog.ErrCorrupt.
type GapError struct {
	Topic   string
	QueueID int32
	// Offset is the offset of the group, from which the loop has read.
	Offset int64
	// Lost is the number of messages from Offset on that were deleted, for example by retention.
	Lost int64
	// Corrupt lists the corrupt records between Offset and the end of the next batch.
	Corrupt []*message.CorruptionError
}

func (e *GapError) Error() string {
	var causes []string
	if e.Lost > 0 {
		causes = append(causes, fmt.Sprintf("%d messages were deleted before they were consumed", e.Lost))
	}
	if len(e.Corrupt) > 0 {
		causes = append(causes, fmt.Sprintf("%d records are corrupt, the first: %v", len(e.Corrupt), e.Corrupt[0]))
	}
	return fmt.Sprintf("queue %q/%d from offset %d: %s", e.Topic, e.QueueID, e.Offset, strings.Join(causes, "; "))
}

// Unwrap returns the errors in Corrupt.
func (e *GapError) Unwrap() []error {
	errs := make([]error, len(e.Corrupt))
	for i, corruption := range e.Corrupt {
		errs[i] = corruption
	}
	return errs
}

// Consume passes the messages of a topic to handle, from the offsets of a group on, and waits for more. It commits a
// batch when handle has returned nil. If handle returns an error or panics, so does Consume, and the next loop of the
// group gets that batch again.
//
// handle runs on the caller's goroutine. A batch has at least one message, of one queue and in its order. Queues with
// messages take turns, and those on disk are read in the order of the log. The records and their bytes are read-only
// views of the log, valid until handle returns: copy what you keep.
//
// The loop reads only while this node is the master. At a slave it waits, and after a promotion it begins at the
// offsets that the last master has sent. So run the same loop at each node. If the node stops being the master, the
// loop finishes its batch and waits again. Until a replaced master has noticed that, two nodes can deliver the same
// messages.
//
// The master fetches a backlog, and messages that it no longer has, from a slave, for many queues at once. While that
// slave does not answer, only the queues wait whose next message the master lacks.
//
// [Node.Reset] moves a running loop. After a fail-over that has lost messages, or a deletion of the topic, the loop
// continues with the messages that replace them.
//
// Consume never returns nil. Its other errors are:
//
//   - that of ctx, or warmlog.ErrClosed. Neither interrupts handle. A batch that ends after [Node.Close] is not
//     committed, so cancel ctx and wait for Consume before you close the node.
//   - [ErrInvalid] for invalid options or results, or if another loop of the group reads one of the queues at this
//     node.
//   - a [*GapError] for deleted or corrupt messages, unless [ConsumeOptions].Skip accepts them.
//   - [ErrOffsetsFull], and those of [warmlog.Store.Get] and of saving the offsets.
func (n *Node) Consume(ctx context.Context, o ConsumeOptions, handle func(records []message.View) error) error {
	if handle == nil {
		return invalidError("the function handle is nil")
	}
	if err := cmp.Or(o.check(), n.lifecycle.CheckOpen()); err != nil {
		return err
	}
	watcher := topicwatch.NewWatcher(o.Queues)
	release, ok := n.offsets.Claim(o.Topic, o.Group, watcher)
	if !ok {
		return invalidError(fmt.Sprintf(
			"group %q already consumes these queues of topic %q at this node: give each loop its own Queues",
			o.Group, o.Topic))
	}
	defer release()
	store := parts.Of(n.store)
	remove := store.Queues.Watch(o.Topic, watcher)
	defer remove()

	l := &consumeLoop{node: n, options: o, handle: handle, watcher: watcher}
	unregister := l.register()
	defer unregister()
	l.front = store.Work.NewFront(l.unread)
	defer l.batch.Release()
	l.waits = topicwatch.NewWaits(ctx, watcher)
	defer l.endFetches()
	return l.run(ctx)
}
