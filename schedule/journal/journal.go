// Package journal keeps the state of packages schedule and group in the commit log. Most programs use only those.
//
// The state is a set of tables in the master's memory. Each change is first appended to queue 0 of
// [warmlog.JournalTopic], so the state is as durable as messages and replicates with them. A new master replays that
// queue from the last snapshot. A snapshot puts all rows again, which makes an incomplete one harmless.
//
// A write can include a message, which directly follows its journal record. A crash or fail-over can separate the two,
// so a replay applies the record only if the message follows. This makes deliveries exactly-once.
//
// The lock of a Journal comes after the store's retention lock, and before its other locks.
package journal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"math"
	"sync"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/message"
)

// Queues of [warmlog.JournalTopic].
const (
	changeQueue = 0
	BodyQueue   = 1 // attached messages
	EmptyQueue  = 2 // has no messages: its waiters wake only for changes of the role, and for Close
)

// noFloor is the floor of a journal that needs no segment.
const noFloor = math.MaxInt64

// Journal is the journal of a store. Its methods may be called concurrently.
type Journal struct {
	store  warmlog.Replica
	logger *slog.Logger
	// An earlier Journal of openTerm may have records below openEnd that are not visible yet.
	openTerm, openEnd int64

	mu      sync.Mutex // guards the rest
	state   *State     // nil: not loaded
	watched map[string]chan struct{}
	closed  bool
}

// State has the tables of one term as the master. It may be used only within [Journal.Do] and [Journal.Commit].
type State struct {
	j      *Journal
	term   int64
	tables map[Key]*Table
	head   header
	wait   func(context.Context) error // for the durability of the last write
	buf    []byte
	last   warmlog.Appended
	resets []Change // of findRestarted; written before any other record

	generations map[warmlog.Deletion]int64 // the keys have Position 0
	deletions   uint64                     // the store's count when generations was read

	compaction
}

// Open returns the journal of a writable store, which can have one at a time. The first use reads it.
func Open(store *warmlog.Store, logger *slog.Logger) (*Journal, error) {
	r := store.Replica()
	j := &Journal{store: r, logger: logger, openTerm: r.Term(), watched: map[string]chan struct{}{}}
	if _, err := store.QueueEnd(context.Background(), warmlog.JournalTopic, changeQueue); !errors.Is(err, warmlog.ErrUnknownQueue) {
		j.openEnd = r.Ends().Written
	}
	if err := r.SetCompactor(j.compact); err != nil {
		return nil, err
	}
	return j, nil
}

// Close ends all writes. Later calls fail with [warmlog.ErrClosed].
func (j *Journal) Close() {
	defer j.Wake()
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.closed {
		return
	}
	if j.state != nil && j.state.wait != nil {
		_ = j.store.Flush(context.Background(), math.MaxInt64) // for the next Journal; the store reports a failure
	}
	j.closed, j.state = true, nil
	_ = j.store.SetCompactor(nil) // cannot fail in a writable store
}

// Wake closes all channels of [State.Changed].
func (j *Journal) Wake() {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, c := range j.watched {
		close(c)
	}
	clear(j.watched)
}

// Do calls f with exclusive access to the state. An error does not undo earlier writes of f. On a slave, Do fails with
// [warmlog.ErrRole].
func (j *Journal) Do(ctx context.Context, f func(*State) error) error {
	if j.openEnd > 0 {
		err := j.store.Await(ctx, func() bool {
			_, visible := j.store.Bounds()
			return visible >= j.openEnd || j.store.Term() != j.openTerm || j.store.Role() != getmessage.Master
		})
		if err != nil {
			return err
		}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	switch term := j.store.Term(); {
	case j.closed:
		return warmlog.ErrClosed
	case ctx.Err() != nil:
		return ctx.Err()
	case j.store.Role() != getmessage.Master:
		j.state = nil
		return fmt.Errorf("%w: the store is a slave", warmlog.ErrRole)
	case j.state == nil || j.state.term != term:
		var err error
		if j.state, err = j.load(ctx, term); err != nil {
			return fmt.Errorf("replay %s: %w", warmlog.JournalTopic, err)
		}
		j.state.keepHeadroom()
	}
	s := j.state
	s.dropDeleted()
	if err := s.Write(ctx, nil, s.resets...); err != nil {
		return err
	}
	s.resets = nil
	if s.changes > 2*s.rows+minReplay {
		// Writes of f report the cause of a failure. Trying again at once would fill the log with incomplete snapshots.
		_, s.changes = s.snapshot(ctx), s.rows
	}
	return f(s)
}

// Commit is like Do, and then waits until the state that f has seen has the store's durability and replicas. Concurrent
// calls share syncs. If the wait fails, the writes stay in the log and in effect.
func (j *Journal) Commit(ctx context.Context, f func(*State) error) error {
	var wait func(context.Context) error
	err := j.Do(ctx, func(s *State) error {
		defer func() { wait = s.wait }()
		return f(s)
	})
	if wait == nil {
		return err
	}
	return cmp.Or(wait(ctx), err)
}

// Term returns the [warmlog.Replica.Term] of the state.
func (s *State) Term() int64 { return s.term }

// Table returns a table. It is valid until the next write.
func (s *State) Table(k Key) *Table { return s.tables[k] }

// Keys yields the keys of all tables with rows.
func (s *State) Keys() iter.Seq[Key] { return maps.Keys(s.tables) }

// Token returns a number above all earlier ones. It follows the system's clock, so that the numbers of records that a
// fail-over has lost are not used again.
func (s *State) Token() int64 {
	s.head.Token = max(s.head.Token+1, time.Now().UnixNano())
	return s.head.Token
}

// Changed returns a channel that is closed by the next change of a group's tables.
func (s *State) Changed(group string) <-chan struct{} {
	if s.j.watched[group] == nil {
		s.j.watched[group] = make(chan struct{})
	}
	return s.j.watched[group]
}

// Generation returns the physical offset at which a queue was last deleted, or 0.
func (s *State) Generation(topic string, queue int32) int64 {
	return s.generations[warmlog.Deletion{Topic: topic, QueueID: queue}]
}

// Stamp returns a physical offset to store with the state of a queue. The state is deleted once [State.Generation] is
// higher. The generation itself would not do: other nodes can have a tombstone from before the beginning of this log.
func (s *State) Stamp(topic string, queue int32) int64 {
	oldest, _ := s.j.store.Bounds()
	return max(oldest, s.Generation(topic, queue))
}

// dropDeleted drops the tables of deleted queues. That needs no record: the store keeps a tombstone as long as the records
// before it.
func (s *State) dropDeleted() {
	count := s.j.store.Ends().Deletions
	if s.generations != nil && count == s.deletions {
		return
	}
	s.generations, s.deletions = map[warmlog.Deletion]int64{}, count
	for _, d := range s.j.store.Deletions() {
		s.generations[warmlog.Deletion{Topic: d.Topic, QueueID: d.QueueID}] = d.Position
	}
	for k, t := range s.tables {
		if t.stamp < s.Generation(k.Topic, k.QueueID) {
			s.drop(k)
		}
	}
}

// Write appends changes and applies them. With a message, either it and all changes take effect, or none of them. Without
// one, changes beyond [State.MaxChanges] can take several records, and a failure can leave only the first ones in effect.
//
// Only new attachments are subject to Retention.RefuseAbove. Other writes are necessary to free the disk.
func (s *State) Write(ctx context.Context, m *message.Message, changes ...Change) error {
	return s.WriteAll(ctx, m, nil, changes...)
}

// WriteAll is like Write, and appends more messages directly after m, unless m is nil. A crash or fail-over can lose them
// although the write takes effect.
func (s *State) WriteAll(ctx context.Context, m *message.Message, more []*message.Message, changes ...Change) error {
	for len(changes) > 0 {
		n, last, err := s.append(ctx, s.head, m, changes, more...)
		if err != nil {
			return err
		}
		if m == nil {
			last.Size = 0
		}
		s.apply(changes[:n], last.PhysicalOffset, int64(last.Size))
		s.keepHeadroom()
		changes = changes[n:]
	}
	return nil
}

// Last returns the place of the message that the last write has appended.
func (s *State) Last() warmlog.Appended { return s.last }

// MaxChanges returns the number of changes that fit into a record, if they are sorted by at most two tables. Any three fit.
func (s *State) MaxChanges() int { return int(min(max(s.j.store.SegmentSize()/128, 3), 512)) }

// append writes one record without applying it. It returns the number of its changes, and the place of m or else its own.
func (s *State) append(ctx context.Context, h header, m *message.Message, changes []Change, more ...*message.Message) (int, warmlog.Appended, error) {
	record := &message.Message{Topic: warmlog.JournalTopic, QueueID: changeQueue}
	all, limit, priority := []*message.Message{record}, 2*maxKeyBytes+s.MaxChanges()*maxRowBytes, max(s.priority, warmlog.Urgent)
	if h.Message = 0; m != nil {
		all, limit, h.Message = append(append(all, m), more...), math.MaxInt, fingerprint(m)
	}
	for i := range changes {
		c := &changes[i]
		c.stamp = s.Stamp(c.Key.Topic, c.Key.QueueID)
		if c.Op == Attach && c.Row.size == 0 {
			priority = warmlog.Ordinary
		} else if c.Op == Delete && c.Key.Kind == Timers { // the headroom shrinks by as much
			priority = warmlog.Compacting
		}
		if h.Floor == noFloor && c.Key.Kind != Levels {
			h.Floor = s.j.store.Ends().Written
		}
	}
	var n int
	s.buf, n = encode(s.buf[:0], h, changes, limit)
	record.Body = s.buf
	at, wait, err := s.j.store.Submit(ctx, s.term, priority, all...)
	for s.priority > warmlog.Ordinary && errors.Is(err, warmlog.ErrBusy) { // the state can exceed Options.MaxUnsynced
		if err = s.j.store.Flush(ctx, math.MaxInt64); err == nil {
			at, wait, err = s.j.store.Submit(ctx, s.term, priority, all...)
		}
	}
	if err != nil {
		return 0, warmlog.Appended{}, err
	}
	s.head, s.wait = h, wait
	last := at[len(at)-1]
	s.end = last.PhysicalOffset + int64(last.Size)
	s.last = at[min(1, len(at)-1)]
	return n, s.last, nil
}

// apply changes the tables. body and size are the place of the write's message.
func (s *State) apply(changes []Change, body, size int64) {
	if s.changes += int64(len(changes)); size > 0 {
		s.changes += messageCost
	}
	for _, c := range changes {
		if watched := s.j.watched[c.Key.Group]; watched != nil {
			close(watched)
			delete(s.j.watched, c.Key.Group)
		}
		if c.stamp < s.Generation(c.Key.Topic, c.Key.QueueID) {
			continue
		}
		t := s.tables[c.Key]
		if t == nil {
			t = &Table{rowHeap{index: map[int64]int{}}, c.stamp}
			s.tables[c.Key] = t
		}
		if old, ok := t.Get(c.Row.ID); ok {
			s.count(old, -1)
		}
		if c.Op == Attach {
			c.Row.body, c.Row.size = body, size
		}
		if c.Op == Put || c.Op == Attach {
			t.put(c.Row)
			s.count(c.Row, 1)
		} else if t.remove(c.Row.ID); c.Op == Clear || t.Len() == 0 {
			s.drop(c.Key)
		}
	}
}

func (s *State) drop(k Key) {
	for r := range s.tables[k].All() {
		s.count(r, -1)
	}
	delete(s.tables, k)
}

// Properties with the destination of a waiting message. Source: MessageConst.
const (
	PropTopic = "REAL_TOPIC"
	PropQueue = "REAL_QID"
)

// load replays the journal from the last snapshot. If a record is corrupt, it replays all records that the log still has,
// because earlier ones may have the same rows.
func (j *Journal) load(ctx context.Context, term int64) (*State, error) {
	empty := func() *State { return &State{j: j, term: term, tables: map[Key]*Table{}, head: header{Floor: noFloor}} }
	end, err := j.store.QueueEnd(ctx, warmlog.JournalTopic, changeQueue)
	if errors.Is(err, warmlog.ErrUnknownQueue) {
		return empty(), nil
	} else if err != nil {
		return nil, err
	}
	last, s := empty(), empty()
	if _, err := last.replay(ctx, end-1); err != nil {
		return nil, err
	}
	corrupt, err := s.replay(ctx, last.head.Start)
	if corrupt != nil && err == nil {
		j.logger.Error("a corrupt journal record is skipped: its messages may be repeated or lost", "error", corrupt)
		s = empty()
		_, err = s.replay(ctx, 0)
	}
	if err == nil {
		err = s.findRestarted(ctx)
	}
	if err != nil {
		return nil, err
	}
	return s, nil
}

// findRestarted finds the positions in queues that begin at 0 again without a deletion. That happens at a slave that joined
// after all their messages had expired. The old positions would skip new messages.
func (s *State) findRestarted(ctx context.Context) error {
	store := s.j.store
	if store.Ends().Min == 0 {
		return nil
	}
	if err := store.Dispatch(ctx); err != nil {
		return err
	}
	s.dropDeleted()
	for k, t := range s.tables {
		if position, _ := t.First(); k.Kind != Cursors && k.Kind != Levels || position.Value == 0 {
			continue
		}
		low, high, err := store.QueueBounds(ctx, k.Topic, k.QueueID)
		if err != nil && !errors.Is(err, warmlog.ErrUnknownQueue) {
			return err
		}
		restarted := high == 0
		if low == 0 && high > 0 {
			for v, err := range store.Messages(ctx, k.Topic, k.QueueID, 0) {
				if err != nil && !errors.Is(err, warmlog.ErrCorrupt) {
					return err
				}
				restarted = err == nil && v.QueueOffset() == 0 && v.PhysicalOffset() >= s.end
				break
			}
		}
		if restarted {
			leases, completed := k, k
			leases.Kind, completed.Kind = Leases, Completed
			s.resets = append(s.resets, Change{Op: Clear, Key: leases}, Change{Op: Clear, Key: completed}, Change{Key: k})
		}
	}
	return nil
}

// replay applies the records from a queue offset on. It skips corrupt ones, and returns the error of the last.
func (s *State) replay(ctx context.Context, from int64) (corrupt, _ error) {
	s.dropDeleted()
	first := true
	for v, err := range s.j.store.Messages(ctx, warmlog.JournalTopic, changeQueue, from) {
		if err == nil {
			if first {
				s.start, first = v.PhysicalOffset(), false
			}
			s.end, err = v.PhysicalOffset()+int64(v.Size()), s.replayRecord(v)
		}
		if errors.Is(err, warmlog.ErrCorrupt) {
			corrupt = err
		} else if err != nil && !errors.Is(err, warmlog.ErrGone) {
			return nil, err
		}
	}
	return corrupt, nil
}

func (s *State) replayRecord(v *message.View) error {
	h, changes, err := decode(v.Body())
	if err != nil {
		return fmt.Errorf("record at %d: %w", v.PhysicalOffset(), err)
	}
	if s.head = h; h.Message == 0 {
		s.apply(changes, 0, 0)
		return nil
	}
	next, err := s.recordAfter(v)
	if errors.Is(err, warmlog.ErrBeyond) {
		return nil
	}
	// The records of one append have one store time.
	if err == nil && next.StoreTimestamp() == v.StoreTimestamp() && fingerprint(MessageOf(&next)) == h.Message {
		s.apply(changes, next.PhysicalOffset(), int64(next.Size()))
	}
	return err
}

// recordAfter returns the record that follows another one, maybe in the next segment.
func (s *State) recordAfter(v *message.View) (next message.View, err error) {
	at := v.PhysicalOffset() + int64(v.Size())
	next, s.buf, err = s.j.store.Record(at, s.buf)
	if err == nil || errors.Is(err, warmlog.ErrBeyond) {
		return next, err
	}
	var head [message.BlankSize]byte
	if _, err := s.j.store.ReadRaw(at, head[:]); err != nil {
		return next, err
	}
	if size, magic := message.Size(head[:]); magic == message.MagicBlank {
		next, s.buf, err = s.j.store.Record(at+int64(size), s.buf)
	}
	return next, err
}
