package keyvalue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/warmlog/warmlog/internal/store/record"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// Patience tells how old a value must be before it is copied: the log must have grown by this many times the bytes of
// all tables since. That growth includes the copies of the other values.
type Patience int64

const (
	// ForAge copies at once. A segment expires only once in its time, which bounds the copies.
	ForAge Patience = 0
	// ForSpace frees at least as much as it copies. Otherwise a limit that the tables exceed on their own would have
	// them copied for ever.
	ForSpace Patience = 2
	// Unhurried adds at most a fifth to the other bytes of the log.
	Unhurried Patience = 6
)

const (
	// maxStep is the largest step in bytes by which the keep point follows the end of the log.
	maxStep = 64 << 20
	// maxBatch limits the copies that share a mark and a sync, in bytes.
	maxBatch = 1 << 20
	// maxRounds limits how often a round begins again because an index was replaced.
	maxRounds = 4
)

// batchBytes is maxBatch for the segments of this log.
func (all *Tables) batchBytes() int64 { return min(maxBatch, all.log.SegmentSize()/4) }

// errOvertaken refuses a batch of copies in which a key has changed since it was read.
var errOvertaken = errors.New("a key has changed before its copy")

// Follow raises the keep point of a master behind the end of the log, in steps. That bounds the replay, and lets slaves
// delete segments by their own limits. It also raises the keep point to a physical offset at which the log of a slave
// begins, because that slave lacks the values below it.
func (all *Tables) Follow(ctx context.Context, slaveBegin int64) error {
	keepPoint, err := all.KeepPoint(ctx, math.MaxInt64)
	if err != nil || keepPoint == work.Nothing {
		return err
	}
	old := all.olderThan(Unhurried)
	if old-max(keepPoint, all.log.Min()) < min(all.log.SegmentSize(), maxStep) {
		old = 0
	}
	if below := max(old, slaveBegin); below > keepPoint {
		return all.raise(ctx, work.Copy, below, ForAge)
	}
	return nil
}

// Release raises the keep point of a master to the end of a segment that retention would delete, unless a value there
// is too young.
func (all *Tables) Release(ctx context.Context, below int64, p Patience) error {
	keepPoint, err := all.KeepPoint(ctx, math.MaxInt64)
	if err != nil || keepPoint >= below {
		return err
	}
	return all.raise(ctx, work.Freeing, below, p)
}

// olderThan returns the physical offset below which values are old enough. The unused rest of a segment does not count.
func (all *Tables) olderThan(p Patience) int64 {
	bytes, end := int64(p)*all.total.Bytes.Load(), all.log.Max()
	for _, s := range slices.Backward(all.log.Segments()) {
		if s.Base >= end {
			continue
		}
		used := min(all.log.Blank(s), end) - s.Base
		if bytes <= used {
			return s.Base + used - bytes
		}
		bytes -= used
	}
	return 0
}

// raise copies the live values below a physical offset.
func (all *Tables) raise(ctx context.Context, origin work.Origin, below int64, p Patience) (err error) {
	for range maxRounds {
		r := round{all: all, origin: origin, term: all.options.Host.Term(), given: map[Version]bool{}}
		if err = r.run(ctx, below, p); !errors.Is(err, errOutdated) {
			break
		}
	}
	return err
}

// round is one attempt to raise the keep point.
type round struct {
	all    *Tables
	origin work.Origin
	term   int64
	due    []original       // in the order of the log
	rest   int64            // physical offset of the first record that stays
	given  map[Version]bool // the corrupt records that no node can repair
	// summary precedes the first mark of the round, and is nil afterwards.
	summary *message.Message
}

// original is a record to copy.
type original struct {
	table *table
	index *index // that has had the record
	update
}

func (r *round) run(ctx context.Context, below int64, p Patience) error {
	all := r.all
	err := all.options.Host.WhileLeading(r.term, func() error { return all.Prepare(ctx) })
	if err == nil {
		err = r.collect(ctx, below)
	}
	if err != nil {
		return err
	}
	if len(r.due) > 0 && p != ForAge && r.due[0].physical >= all.olderThan(p) {
		return fmt.Errorf("tables have %d bytes, and copying them would free too little", all.total.Bytes.Load())
	}
	for isFirst := true; isFirst || len(r.due) > 0; isFirst = false {
		if err := r.copyBatch(ctx); err != nil {
			return err
		}
	}
	return nil
}

// collect finds the live records below a physical offset, and summarizes the changes.
func (r *round) collect(ctx context.Context, below int64) (err error) {
	d := r.all.options.Dispatcher
	d.CatchUp()
	// The next mark must not lie below an earlier one, whose segments may be gone by the time that it is read.
	if awaitsMark, err := r.all.awaitsMark(ctx); err != nil || awaitsMark {
		return cmp.Or(err, ErrUnconfirmed)
	}
	r.rest = d.Offset() // the indexes will have all records below it
	end, tables := r.rest, r.all.discover()
	for _, t := range tables {
		x, of, err := t.snapshot(ctx)
		if err != nil {
			return err
		}
		add := func(u update) {
			if u.physical < below {
				r.due = append(r.due, original{t, of, u})
			} else {
				r.rest = min(r.rest, u.physical)
			}
		}
		x.keys.Scan(func(key string, s slot) bool {
			add(update{key: key, slot: x.withHoles(key, s)})
			return true
		})
		for t, s := range x.holes {
			add(update{tag: t, slot: s})
		}
	}
	slices.SortFunc(r.due, func(a, b original) int {
		return cmp.Or(cmp.Compare(a.physical, b.physical), cmp.Compare(a.tag, b.tag))
	})
	r.summary, err = r.all.summarize(ctx, tables, end)
	return err
}

// copyBatch appends the copies of the next records, with the mark that passes them.
func (r *round) copyBatch(ctx context.Context) error {
	var originals []original
	var copies, marks []*message.Message
	room := r.all.batchBytes()
	if r.summary != nil {
		marks, room, r.summary = append(marks, r.summary), room-int64(len(r.summary.Body)), nil
	}
	for ; len(r.due) > 0; r.due = r.due[1:] {
		o := r.due[0]
		// A large value may fit into a segment only alone.
		if room -= int64(max(o.size, deleteBytes)); room < 0 && len(copies)+len(marks) > 0 {
			break
		}
		m, err := r.copyOf(ctx, &o)
		if err != nil {
			return err
		}
		originals, copies = append(originals, o), append(copies, m)
	}
	keepPoint := r.rest
	if len(r.due) > 0 {
		keepPoint = min(keepPoint, r.due[0].physical)
	}
	marks = append(marks, markOf(keepPoint))
	for {
		batch, err := stillLive(originals, copies)
		if err == nil {
			err = r.all.options.Host.Append(ctx, r.origin, r.term, append(batch, marks...)...)
		}
		if !errors.Is(err, errOvertaken) { // else the next attempt has fewer copies
			return err
		}
	}
}

// stillLive returns the copies of the records that no later one has replaced.
func stillLive(originals []original, copies []*message.Message) (live []*message.Message, _ error) {
	for i, o := range originals {
		if o.physical < o.table.droppedAt() {
			continue
		}
		if o.table.isLive(o.key, o.version) {
			live = append(live, copies[i])
		}
		// After a repair, a new index can have another record for the key, which lies below the keep point, too.
		if !o.table.hasIndex(o.index) {
			return nil, errOutdated
		}
	}
	return live, nil
}

// isLive reports whether a version is the last one of a key in the log of a master. The empty key stands for a hole.
func (t *table) isLive(key string, version Version) bool {
	if key == "" {
		return version.position() >= t.droppedAt()
	}
	return t.written(key).version == version
}

func (t *table) hasIndex(x *index) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.index == x
}

// copyOf returns the copy of a record. It gives a corrupt one up only if no node may still repair it.
func (r *round) copyOf(ctx context.Context, o *original) (*message.Message, error) {
	c := change{kind: copyOfDeletion, version: o.version, key: []byte(o.key)}
	if o.state == lost && !r.given[o.version] {
		if err := o.table.awaitRepair(ctx, o.version); !isGivenUp(err) {
			return nil, err
		}
		r.given[o.version] = true
	}
	switch {
	case o.key == "":
		c.kind, c.value = copyOfHole, o.tag.bytes()
	case o.state != deleted:
		read, err := r.all.readChange(ctx, o.table.topic, o.key, o.slot, false)
		if err != nil && !isGivenUp(err) && !record.HasLeft(err) {
			return nil, err
		}
		if c.kind, c.value = copyOfValue, read.value; err != nil || o.state == lost {
			c.kind = copyOfLostKey
		}
	}
	return c.message(o.table.topic), nil
}

func isGivenUp(err error) bool {
	return errors.Is(err, message.ErrCorrupt) && !errors.Is(err, record.ErrAwaited)
}
