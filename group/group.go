// Package group turns topics into work queues: any number of workers share the messages, and each message is repeated
// until a worker acknowledges it. It is like the pull consumers of NATS and RocketMQ's pop. To read all messages of a
// queue in order and remember one offset, use package node instead.
//
//	scheduler, err := schedule.Open(store, schedule.Options{})
//	workers, err := group.Open(scheduler, "workers", group.Options{Topics: []string{"jobs"}})
//	var batch group.Batch
//	err = workers.Pull(ctx, 10, &batch)
//	for _, record := range batch.Records() { … }
//	err = workers.Ack(ctx, batch.Leases...)
//	batch.Release()
//
// A message that a worker has taken is invisible to the others for the invisible time, Options.AckWait. The worker gets
// a receipt for it, whose Go type is [Lease], and acknowledges the message with that. Otherwise the message becomes
// visible again, or a dead letter after its last attempt. Workers do not register: a group has no members.
// [Group.Pending] lists the messages that are taken, with the names that their workers have given in Request.Holder.
// [Group.Holders] counts them by that name, and [Group.PendingOf] lists those of one worker.
//
// # Several nodes
//
// The state is in the log, so it survives crashes, retention and fail-over. At a slave, methods fail with
// [warmlog.ErrRole]. With the store of package node, that error is a *node.NotMasterError, which has the address of the
// master.
//
// Pull, Extend, Claim, Ack and AckOffsets wait up to a second for replicas. While too few slaves are in sync, or one is
// silent, they succeed without them, and a fail-over may repeat their messages. Slaves copy this progress when they
// return. To wait for them, call [warmlog.Store.Sync]. After many extensions and repeated deliveries without slaves,
// the latest of those stay in memory, and a restart forgets them.
//
// All other changes need replicas as appends do. That includes a dead letter, so a message that has had its last
// attempt blocks an ordered queue until the slaves are back.
//
// Workers stop in two cases. A master that has lost its lease refuses all calls. And after a power cut, a master may no
// longer know that its slaves have the messages which the group has taken. It then refuses calls until the slaves have
// confirmed those messages again.
//
// # Deletion and retention
//
// Deleting a queue deletes its position and receipts. Retention deletes unacknowledged messages like any others, unless
// Retention.KeepUnread is set. Batch.Lost counts them. Groups can drain a full disk, because receipts and
// acknowledgements that find no space stay in memory: see [warmlog.ProgressUnsaved].
//
// # Corruption
//
// If a record of the journal is corrupt, workers get no messages while an absent node may have it intact. If no node
// has it, the master rebuilds the state from the other records, and sets [warmlog.WorkLost]. It skips no message: one
// whose receipt or acknowledgement is lost is delivered again. In the worst case a group begins again at its oldest
// message. A Seek or Delete whose record is lost is undone.
//
// docs/work-queues.md is the manual of this package.
package group

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/base/private"
	"github.com/warmlog/warmlog/internal/files/turns"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/node/waitline"
	"github.com/warmlog/warmlog/internal/node/workgroups"
	"github.com/warmlog/warmlog/internal/store/history"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/retention"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/progress"
	"github.com/warmlog/warmlog/schedule"
)

// Options configure a group. They are not stored. The zero value of each field selects its default.
type Options struct {
	// Topics are the topics of Pull and Take, with all queues that they have or get. A new group begins with their first
	// messages: see [Group.Seek].
	Topics []string
	// Ordered allows one invisible message per queue, so that its messages are processed in order.
	Ordered bool
	// AckWait is the invisible time: a message that is not acknowledged within it is repeated. 0: 30 s.
	AckWait time.Duration
	// Backoff has the pauses after the first invisible time of a message, the second one and so on. When one more ends,
	// the next pull moves the message to the dead-letter topic. Empty: no pauses and no dead letters.
	Backoff []time.Duration
	// DeadLetterTopic gets dead letters in queue 0, with their topic in the property RETRY_TOPIC. The default is "%DLQ%"
	// followed by the group's name. That property can be missing if the message's own properties leave no room for it.
	DeadLetterTopic string
	// MaxPending limits the unacknowledged messages of a queue. At the limit, only those are taken, and
	// Batch.IsAtLimit is set. Each takes about 100 bytes of memory. 0: 65,536.
	MaxPending int
}

// Offsets for [Group.Seek] and Request.Start. Other offsets outside a queue also mean its nearest end.
const (
	First int64 = 0         // the oldest message
	Last  int64 = 1<<63 - 1 // after the newest message
)

// Group is a consumer group. Its methods may be called concurrently.
type Group struct {
	//lint:ignore U1000 package private uses it
	groupAccess

	*shared
	class work.Class            // of the writes through this handle
	place *waitline.Place       // see InLine; may be nil
	admit *workgroups.Admission // see Admitting; may be nil. A pointer keeps Group comparable
}

// shared is the part of a group that all its handles have in common.
type shared struct {
	name    string
	o       Options
	store   *warmlog.Store
	journal *journal.Journal
	fence   *retention.Fence
	listed  atomic.Pointer[queueList]
	turn    atomic.Int64 // selects the queue that Take tries first
	order   turns.Order  // by the index in listed
	front   *work.Front
}

// Open returns the group with a name. The group needs no Close. Groups with the same name share their state. From now
// on, retention counts the group in Options.Topics.
//
// Open reads and writes nothing, except for a group that is new in a topic of Retention.TrimConsumed. A master stores
// that one, so that it keeps its messages after a restart or a fail-over, too.
func Open(s *schedule.Scheduler, name string, o Options) (*Group, error) {
	switch {
	case s == nil:
		return nil, errors.New("open group: the scheduler is nil")
	case name == "" || len(name) > message.MaxTopic:
		return nil, fmt.Errorf("open group: the name has %d bytes, must have 1 to %d", len(name), message.MaxTopic)
	case o.AckWait < 0 || o.MaxPending < 0 || len(o.Backoff) > 0 && slices.Min(o.Backoff) < 0:
		return nil, fmt.Errorf("open group %s: AckWait %v, MaxPending %d and Backoff %v must not be negative", name, o.AckWait, o.MaxPending, o.Backoff)
	}
	o.AckWait, o.MaxPending = cmp.Or(o.AckWait, 30*time.Second), cmp.Or(o.MaxPending, 1<<16)
	o.DeadLetterTopic = cmp.Or(o.DeadLetterTopic, work.DefaultDeadLetterTopic(name))
	o.Topics, o.Backoff = slices.Compact(slices.Sorted(slices.Values(o.Topics))), slices.Clone(o.Backoff)
	for _, topic := range append([]string{o.DeadLetterTopic}, o.Topics...) {
		if err := validQueue(topic, 0); err != nil {
			return nil, fmt.Errorf("open group %s: Topics or DeadLetterTopic: %w", name, err)
		}
	}
	p := parts.Of(s.Store())
	p.Work.Subscribe(name, o.Topics)
	p.Work.SetDeadLetterTopic(name, o.DeadLetterTopic)
	g := &Group{shared: &shared{name: name, o: o, store: s.Store(), journal: s.Journal(), fence: p.Retention.Fence()}}
	g.front = p.Work.NewFront(g.untaken)
	for _, topic := range o.Topics {
		g.announce(topic)
	}
	return g, nil
}

// as returns a handle of the group whose writes have a class.
func (g *Group) as(class work.Class) *Group {
	return &Group{shared: g.shared, class: class, place: g.place, admit: g.admit}
}

// replicasOptional returns the handle for receipts and acknowledgements. The broker's own work, which has another
// origin, still needs replicas: its attempts would run out while it cannot append their results.
func (g *Group) replicasOptional() *Group {
	return g.as(g.class.WithReplicasOptional(g.class.Origin == work.New))
}

// repeatable is replicasOptional for writes that may also stay in memory on a full disk.
func (g *Group) repeatable() *Group {
	if g.class.Origin == work.New {
		return g.as(work.Class{Origin: work.Repeatable, ReplicasOptional: true})
	}
	return g.replicasOptional()
}

func validQueue(topic string, id int32) error {
	if topic == warmlog.JournalTopic {
		return fmt.Errorf("%w: topic %s is reserved", warmlog.ErrInvalid, topic)
	}
	if message.IsLight(topic) { // its records have the offsets of another queue
		return fmt.Errorf("%w: topic %s is a light message queue", warmlog.ErrInvalid, topic)
	}
	return (&message.Message{Topic: topic, QueueID: id}).Validate(false)
}

// queue names the tables of a group for one queue.
type queue struct {
	// cursor has one row. Its Value is the offset of the first message that was never taken.
	cursor journal.Key
	// leases has the unacknowledged messages below the cursor. ID is the offset, Value the attempt, and Due the time of the
	// next one in ms since 1970.
	leases journal.Key
	// completed has the completed messages from the cursor on. ID is the offset.
	completed journal.Key
}

func (g *Group) queue(topic string, id int32) queue {
	key := func(kind journal.Kind) journal.Key {
		return journal.Key{Kind: kind, Group: g.name, Topic: topic, QueueID: id}
	}
	return queue{key(journal.Cursors), key(journal.Leases), key(journal.Completed)}
}

// version names the table whose only row has the version of the last seek as its Value.
func (q queue) version() journal.Key {
	k := q.cursor
	k.Kind = journal.Versions
	return k
}

func (q queue) moveTo(offset int64) journal.Change {
	return journal.Change{Key: q.cursor, Row: journal.Row{Value: offset}}
}

func remove(table journal.Key, offset int64) journal.Change {
	return journal.Change{Op: journal.Delete, Key: table, Row: journal.Row{ID: offset}}
}

// bounds returns the bounds of a queue's newest generation, which are 0 if the queue is unknown.
func (g *Group) bounds(ctx context.Context, st *journal.State, q queue) (low, high int64, err error) {
	return workgroups.Bounds(ctx, g.store, st, q.cursor)
}

// commitQueue calls change with a queue and its bounds, as [journal.Journal.Commit] does.
func (g *Group) commitQueue(ctx context.Context, topic string, queueID int32, change func(st *journal.State, q queue, low, high int64) error) error {
	if err := validQueue(topic, queueID); err != nil {
		return err
	}
	q := g.queue(topic, queueID)
	return private.Of(g.journal).Commit(ctx, g.class, func(st *journal.State) error {
		low, high, err := g.bounds(ctx, st, q)
		if err != nil {
			return err
		}
		return change(st, q, low, high)
	})
}

// Seek makes the group continue at an offset of a queue, and makes its receipts there stale. It returns when that has
// the store's durability.
//
// A full disk has space for one seek of each stored position out of the oldest segment or to the end, and for
// [Group.Delete], so that these calls can free it. Other seeks soon fail with [warmlog.ErrNoSpace], until retention has
// deleted a segment.
func (g *Group) Seek(ctx context.Context, topic string, queueID int32, offset int64) error {
	return g.SeekVersion(ctx, topic, queueID, offset, 0)
}

// SeekVersion is like [Group.Seek], and stores a number that [Group.Position] returns. A caller that records resets outside
// the log can then detect that a power cut or fail-over has lost one.
func (g *Group) SeekVersion(ctx context.Context, topic string, queueID int32, offset, version int64) error {
	p := parts.Of(g.store)
	if low, _, err := p.LocalBounds(ctx, topic, queueID); err == nil && offset < low {
		// A slave may have older messages.
		offset, err = p.History.First(ctx, topic, queueID, offset, history.Fetchable, history.WaitIfUnsure)
		if err != nil {
			return err
		}
	}
	defer g.fence.Await(ctx, topic)
	return g.commitQueue(ctx, topic, queueID, func(st *journal.State, q queue, low, high int64) error {
		if offset < low {
			known, err := p.History.First(ctx, topic, queueID, 0, history.Fetchable, history.AskNone)
			if err != nil {
				return err
			}
			low = min(low, known)
		}
		if cursor, exists := st.Table(q.cursor).First(); !exists || offset < cursor.Value {
			low = g.setBack(q, low)
		}
		return private.Of(st).Write(ctx, g.class, nil,
			journal.Change{Op: journal.Clear, Key: q.leases}, journal.Change{Op: journal.Clear, Key: q.completed},
			q.moveTo(min(max(offset, low), high)), journal.Change{Key: q.version(), Row: journal.Row{Value: version}})
	})
}

// Delete deletes the positions and receipts of the group in the given topics, or in all if none is given. If the group
// is used again, it begins like a new one.
func (g *Group) Delete(ctx context.Context, topics ...string) error {
	return private.Of(g.journal).Commit(ctx, g.class, func(st *journal.State) error {
		if err := private.Of(st).Write(ctx, g.class, nil, workgroups.Deletion(st, g.name, topics)...); err != nil {
			return err
		}
		if len(topics) == 0 {
			topics = g.o.Topics
		}
		parts.Of(g.store).Work.Unsubscribe(g.name, topics)
		return nil
	})
}

// Lags returns the lag in each queue of Options.Topics, and in others in which the group has a position. Taken
// messages count until they are acknowledged: Offset is End minus the number of unacknowledged messages. A slave
// returns no lags.
func (g *Group) Lags(ctx context.Context) (lags []progress.Lag, err error) {
	var queues []consumequeue.Named
	for _, topic := range g.o.Topics {
		for _, id := range parts.Of(g.store).Queues.IDs(topic) {
			queues = append(queues, consumequeue.Named{Topic: topic, ID: id})
		}
	}
	err = private.Of(g.journal).Do(ctx, g.class, func(st *journal.State) error {
		for k := range st.KeysOf(g.name) {
			if k.Kind == journal.Cursors {
				queues = append(queues, consumequeue.Named{Topic: k.Topic, ID: k.QueueID})
			}
		}
		slices.SortFunc(queues, func(a, b consumequeue.Named) int {
			return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.ID, b.ID))
		})
		for _, q := range slices.Compact(queues) {
			lag, _, err := g.lag(ctx, st, g.queue(q.Topic, q.ID))
			if err != nil {
				return err
			}
			lags = append(lags, lag)
		}
		return nil
	})
	if errors.Is(err, warmlog.ErrRole) {
		return nil, nil
	}
	return lags, err
}

// lag returns the lag in a queue, and the oldest offset that is not acknowledged.
func (g *Group) lag(ctx context.Context, st *journal.State, q queue) (lag progress.Lag, oldest int64, err error) {
	return workgroups.Lag(ctx, g.store, st, q.cursor)
}

// Position is the progress of a group in a queue.
type Position struct {
	Begun   bool  // false: the group has no position, and the offsets are 0
	Oldest  int64 // the group is done with all messages below this offset
	Next    int64 // no message from this offset on is taken
	Version int64 // see [Group.SeekVersion]
}

// Position returns the progress in a queue.
func (g *Group) Position(ctx context.Context, topic string, queueID int32) (p Position, err error) {
	q := g.queue(topic, queueID)
	err = private.Of(g.journal).Do(ctx, g.class, func(st *journal.State) error {
		cursor, ok := st.Table(q.cursor).First()
		version, _ := st.Table(q.version()).First()
		p = Position{ok, cursor.Value, cursor.Value, version.Value}
		if oldest, leased := st.Table(q.leases).LowestID(); leased {
			p.Oldest = min(p.Oldest, oldest)
		}
		return nil
	})
	return p, err
}

// Readers yields the group with its oldest unacknowledged offset, if it reads the queue. It fits Retention.Readers,
// which Retention.KeepUnread requires. A slave yields nothing: its retention reads the positions from the log.
func (g *Group) Readers(topic string, queueID int32) iter.Seq2[string, int64] {
	ctx, q, found := context.Background(), g.queue(topic, queueID), map[string]int64{}
	err := private.Of(g.journal).Do(ctx, g.class, func(st *journal.State) error {
		if st.Table(q.cursor).Len() == 0 && !slices.Contains(g.o.Topics, topic) {
			return nil
		}
		_, oldest, err := g.lag(ctx, st, q)
		found[g.name] = oldest
		return err
	})
	if err != nil && !errors.Is(err, warmlog.ErrRole) {
		found[g.name] = First // the position is unknown
	}
	return maps.All(found)
}
