package transaction

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"sync"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// copies has the open transactions whose half messages were appended again. ID and Value are the physical offset of
// the original. Due is the time of the next check in ms since 1970, and Token the number of checks so far.
var copies = journal.Key{Kind: journal.Timers, Group: leaseGroup, Topic: protocol.HalfTopic}

const (
	// propCopyOf is the property of a copy with the queue offset and the store time of its original.
	propCopyOf   = "HALF_COPY_OF"
	copyOfFormat = "%d/%d"
	// copyBatch is the number of copies whose checks run together, and share syncs.
	copyBatch = 32
)

// halfMessage is a half message or its copy. Its offsets and store time are those of the original, by which the
// producer knows it.
type halfMessage struct {
	*message.View
	offset, physical, stored int64
	isCopy                   bool
}

func (h *halfMessage) QueueOffset() int64    { return h.offset }
func (h *halfMessage) PhysicalOffset() int64 { return h.physical }
func (h *halfMessage) StoreTimestamp() int64 { return h.stored }

// message returns the content of the original, without the named properties.
func (h *halfMessage) message(without ...string) *message.Message {
	return journal.MessageOf(h.View, append(without, propCopyOf)...)
}

// copy returns the message to attach to a row of copies.
func (h *halfMessage) copy() *message.Message {
	m := h.message()
	m.Topic, m.QueueID = warmlog.JournalTopic, work.CopyQueue
	h.setAsOriginal(m)
	return m
}

// setAsOriginal gives a message the property propCopyOf.
func (h *halfMessage) setAsOriginal(m *message.Message) {
	m.Properties = protocol.WithProperty(m.Properties, propCopyOf, fmt.Sprintf(copyOfFormat, h.offset, h.stored))
}

// setAsSource gives a message the property journal.PropSource.
func (h *halfMessage) setAsSource(m *message.Message) {
	m.Properties = protocol.WithProperty(m.Properties, journal.PropSource, strconv.FormatInt(h.physical, 10))
}

func deletion(table journal.Key, id int64) journal.Change {
	return journal.Change{Op: journal.Delete, Key: table, Row: journal.Row{ID: id}}
}

// readCopy returns the copy of the half message at a physical offset, or nil if no open transaction has one. It ends a
// transaction whose queue was deleted, or whose copy is lost. The journal reports the latter.
func (c *Coordinator) readCopy(ctx context.Context, class work.Class, physical int64) (half *halfMessage, err error) {
	read := func(st *journal.State) error {
		row, open := st.Table(copies).Get(physical)
		if !open {
			return nil
		}
		v, err := st.Attached(row)
		if err != nil {
			return err
		}
		if v == nil {
			return st.Write(ctx, class, nil, deletion(copies, physical))
		}
		half = &halfMessage{View: v, physical: physical, isCopy: true}
		if _, err := fmt.Sscanf(string(v.Property(propCopyOf)), copyOfFormat, &half.offset, &half.stored); err != nil {
			return fmt.Errorf("property %s of the record at %d: %w", propCopyOf, v.PhysicalOffset(), err)
		}
		return nil
	}
	j := c.o.Journal
	err = j.Do(ctx, class, read)
	if errors.Is(err, warmlog.ErrBeyond) { // a new copy is visible once it has the store's durability and replicas
		// The next read fails if the wait has.
		_ = j.Commit(ctx, class, func(*journal.State) error { return nil })
		err = j.Do(ctx, class, read)
	}
	return half, err
}

// copiedBacklog returns the number of copies, and a queue offset below which the log has none of their originals. A
// RocketMQ broker knows no copies, but checks those originals.
func (c *Coordinator) copiedBacklog(ctx context.Context) (count, oldest int64, err error) {
	physical := int64(work.Nothing)
	err = c.o.Journal.Do(ctx, work.Class{}, func(st *journal.State) error {
		for row := range st.Table(copies).All() {
			count, physical = count+1, min(physical, row.ID)
		}
		return nil
	})
	if count == 0 {
		return 0, math.MaxInt64, err
	}
	oldest, _ = parts.Of(c.o.Store).QueueOffset(ctx, protocol.HalfTopic, 0, physical) // 0 if unknown
	return count, oldest, nil
}

// checkCopies makes a batch of the checks of copies that are due. It reports whether there were any.
func (c *Coordinator) checkCopies(ctx context.Context) (found bool, err error) {
	due, err := c.takeDueCopies(ctx)
	errs := make([]error, len(due))
	var checks sync.WaitGroup
	for i, row := range due {
		checks.Go(func() {
			half, err := c.readCopy(ctx, owed, row.ID)
			if half != nil && err == nil {
				err = c.check(ctx, half, int(row.Token))
			}
			errs[i] = err
		})
	}
	checks.Wait()
	return len(due) > 0, errors.Join(append(errs, err)...)
}

// takeDueCopies counts a check for up to copyBatch copies that are due, and returns their new rows.
func (c *Coordinator) takeDueCopies(ctx context.Context) (due []journal.Row, err error) {
	now := c.o.Store.Now().UnixMilli()
	err = c.o.Journal.Do(ctx, owed, func(st *journal.State) error {
		for range copyBatch {
			row, ok := st.Table(copies).First()
			if !ok || row.Due > now {
				return nil
			}
			row.Due, row.Token = now+max(c.o.CheckInterval.Milliseconds(), 1), row.Token+1
			if err := putCopy(ctx, st, row); err != nil {
				return err
			}
			due = append(due, row)
		}
		return nil
	})
	return due, err
}

// putCopy changes a row of copies. Like a repeated lease, that needs no disk space.
func putCopy(ctx context.Context, st *journal.State, row journal.Row) error {
	return st.Write(ctx, work.Class{Origin: work.Repeatable}, nil, journal.Change{Key: copies, Row: row})
}

// round is the term and the time of a round of checks, in ms since 1970.
type round struct{ term, now int64 }

// capChecks shortens the waits of copies to their durations, if the clock may have been set back since the last round.
func (c *Coordinator) capChecks(ctx context.Context) error {
	this := round{c.o.Store.Replica().Term(), c.o.Store.Now().UnixMilli()}
	if this.term == c.lastRound.term && this.now >= c.lastRound.now {
		c.lastRound = this
		return nil
	}
	var rows []journal.Row
	err := c.o.Journal.Do(ctx, owed, func(st *journal.State) error {
		rows = slices.Collect(st.Table(copies).All())
		return nil
	})
	for i := 0; i < len(rows) && err == nil; i++ {
		err = c.capCheck(ctx, rows[i])
	}
	if err == nil {
		c.lastRound = this
	}
	return err
}

func (c *Coordinator) capCheck(ctx context.Context, row journal.Row) error {
	wait := c.o.CheckInterval
	if row.Token == 0 {
		half, err := c.readCopy(ctx, owed, row.ID)
		if half == nil || err != nil {
			return err
		}
		wait = c.untilFirstCheck(half)
	}
	latest := c.o.Store.Now().Add(wait).UnixMilli()
	return c.o.Journal.Do(ctx, owed, func(st *journal.State) error {
		row, open := st.Table(copies).Get(row.ID)
		if !open || row.Due <= latest {
			return nil
		}
		row.Due = latest
		return putCopy(ctx, st, row)
	})
}
