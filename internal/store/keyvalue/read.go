package keyvalue

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"strings"
	"time"

	"github.com/warmlog/warmlog/internal/store/record"
	"github.com/warmlog/warmlog/message"
)

// Entry is kv.Entry.
type Entry struct {
	Key     string  `json:"key"`
	Value   []byte  `json:"value"`
	Version Version `json:"version"`
}

// copyPoll is the time between two looks at a slave that still copies the values.
const copyPoll = 10 * time.Millisecond

// current returns a table whose index has the visible log, or nil if the table has no record. isWhole is false only
// with AllowsStale, in place of the following waits.
//
// A slave that begins its copy in the middle of the log first knows no table at all, and then lacks values until it has
// reached their copies. current waits for that, because a missing key would look like a deleted one. It also waits at a
// master whose last copies are hidden since a power cut, because their keys would look lost.
func (r Reader) current(ctx context.Context, topic string) (_ *table, isWhole bool, _ error) {
	all, host := r.Tables, r.options.Host
	for {
		if err := host.Refresh(ctx); err != nil {
			return nil, false, err
		}
		if t := all.find(topic); t != nil { // most reads end here, and need not look up the queue
			if isCurrent, isSettled := t.progress(); isCurrent && isSettled {
				return t, true, nil
			}
		}
		var t *table
		if isEmpty(all.queueOf(topic)) {
			if !all.mayLackTables(ctx) && isEmpty(all.queueOf(topic)) { // again: the slave may just have got it
				return nil, true, nil
			}
		} else {
			t = all.ensure(topic)
			awaitsMark := false
			if !t.isSettled() && !all.options.ReadOnly {
				awaitsMark, _ = all.awaitsMark(ctx) // before the index, which also reports the error
			}
			err := t.catchUp(ctx)
			if errors.Is(err, errOutdated) {
				continue
			}
			if err != nil || t.isSettled() || !awaitsMark && !host.IsCopying() {
				return t, true, err
			}
		}
		if r.AllowsStale {
			return t, false, nil
		}
		if err := pauseForCopy(ctx); err != nil {
			return nil, false, fmt.Errorf("read table %q: %w", nameOf(topic), err)
		}
	}
}

// mayLackTables reports whether a slave may still get the records of a table that has none. If it has begun its copy
// above the keep point, it has got no queue for a table that is dropped later in the log.
func (all *Tables) mayLackTables(ctx context.Context) bool {
	host, logMin := all.options.Host, all.log.Min() // before the mark: retention follows that
	if host.MayLackQueues() {
		return true
	}
	if logMin == 0 || !host.IsCopying() || !all.IsUsed() {
		return false
	}
	keepPoint, isTooLow, err := all.readMark(ctx, math.MaxInt64)
	return err == nil && !isTooLow && keepPoint < logMin
}

// snapshot returns a copy of the index with all dispatched records, and the index itself.
func (t *table) snapshot(ctx context.Context) (copied, of *index, _ error) {
	t.reading.Lock()
	defer t.reading.Unlock()
	if err := t.catchUpLocked(ctx); err != nil {
		return nil, nil, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.index.snapshot(), t.index, nil
}

// snapshot returns the state of a table at one moment, with all or none of the changes of each batch.
func (r Reader) snapshot(ctx context.Context, topic string) (x *index, _ error) {
	for {
		t, isWhole, err := r.current(ctx, topic)
		if t == nil || err != nil {
			return newIndex(), err
		}
		x, _, err = t.snapshot(ctx)
		if err == nil && !isWhole { // the values that are still to come are not lost
			delete(x.holes, anyTag)
			return x, nil
		}
		hasStartedOver := err == nil && !x.isSettled() && r.options.Host.IsCopying()
		if !errors.Is(err, errOutdated) && !hasStartedOver {
			return x, err
		}
	}
}

// Get is kv.Table.Get.
func (r Reader) Get(ctx context.Context, topic, key string) (Entry, error) {
	var failed slot
	for failures := 0; ; {
		t, isWhole, err := r.current(ctx, topic)
		if err != nil {
			return Entry{Key: key}, err
		}
		if t == nil {
			return Entry{Key: key}, ErrNotFound
		}
		s, isSettled := t.confirmed(key)
		if isWhole && !isSettled && r.options.Host.IsCopying() { // the slave has started over since
			continue
		}
		if !isWhole && s.state == lost && s.physical < r.log.Min() { // its value may be still to come
			s = slot{}
		}
		e, err := t.read(ctx, key, s)
		if !errors.Is(err, errOutdated) && !record.HasLeft(err) {
			return e, err
		}
		// Usually the value was just copied, and its segment deleted. If the index has no other place for it, this log
		// has lost the record.
		if s != failed {
			failed, failures = s, 0
		}
		switch failures++; failures {
		case 2:
			t.isStale.Store(true)
		case 3:
			return e, err
		}
	}
}

// read returns the entry of a slot. Beside an error it has no value.
func (t *table) read(ctx context.Context, key string, s slot) (e Entry, err error) {
	e = Entry{Key: key, Version: s.current()}
	switch s.state {
	case present:
		var c change
		c, err = t.all.readChange(ctx, t.topic, key, s, !t.all.options.DropBehind)
		e.Value = c.value
	case lost:
		err = t.awaitRepair(ctx, s.version)
	default:
		return e, ErrNotFound
	}
	if err != nil {
		return e, fmt.Errorf("read key %.300q of table %q: %w", key, nameOf(t.topic), err)
	}
	return e, nil
}

// readChange reads the record of a slot, and waits for its repair. With isCached it leaves the record in the page
// cache.
func (all *Tables) readChange(ctx context.Context, topic, key string, s slot, isCached bool) (_ change, err error) {
	var v message.View
	if isCached {
		v, err = all.options.Records.Value(ctx, s.physical, s.size)
	} else {
		v, _, err = all.options.Records.At(ctx, s.physical, nil)
	}
	if err != nil {
		return change{}, err
	}
	c, ok := parse(v.Body())
	isOther := !ok || string(v.Topic()) != topic || string(c.key) != key
	switch {
	case isOther && s.state == lost: // the place of a corrupt record can be a guess
		return change{}, nil
	case isOther: // the log was truncated
		return change{}, errOutdated
	}
	return c, nil
}

// awaitRepair waits for the repair of the record that has made a key lost with a version. It returns the corruption of
// that record, or errOutdated if it is intact again.
func (t *table) awaitRepair(ctx context.Context, version Version) error {
	t.mu.RLock()
	q := t.index.queue
	off, isDefect := t.index.defects[version.position()]
	t.mu.RUnlock()
	if isDefect {
		switch _, err := t.all.options.Records.Reader(q).Read(ctx, off); {
		case err == nil || record.HasLeft(err):
			t.isStale.Store(true)
			return errOutdated
		case !isGivenUp(err):
			return err
		}
	}
	return t.all.log.Corruption(version.position(), errLost)
}

// readLatest is table.read for the slot of a snapshot. If its record is gone, it returns the present entry of the key.
func (r Reader) readLatest(ctx context.Context, topic, key string, s slot) (Entry, error) {
	if s.state == present {
		c, err := r.readChange(ctx, topic, key, s, !r.options.DropBehind)
		if err == nil {
			return Entry{key, c.value, s.version}, nil
		}
	}
	return r.Get(ctx, topic, key)
}

// withPrefix yields the keys with a value that begin with a prefix, and follow another key.
func (x *index) withPrefix(prefix, after string) iter.Seq2[string, slot] {
	return func(yield func(string, slot) bool) {
		x.keys.Ascend(max(prefix, after), func(key string, s slot) bool {
			if !strings.HasPrefix(key, prefix) {
				return false
			}
			s = x.withHoles(key, s)
			return key == after || s.current() == Absent || yield(key, s)
		})
	}
}

// List is kv.Table.List, without its limit.
func (r Reader) List(ctx context.Context, topic, prefix, after string) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		x, err := r.snapshot(ctx, topic)
		if err != nil {
			yield(Entry{}, err)
			return
		}
		for key, s := range x.withPrefix(prefix, after) {
			if err := ctx.Err(); err != nil {
				yield(Entry{}, err)
				return
			}
			e, err := r.readLatest(ctx, topic, key, s)
			if !errors.Is(err, ErrNotFound) && (!yield(e, err) || isFatal(err)) {
				return
			}
		}
		if err := r.checkComplete(topic, x); err != nil {
			yield(Entry{}, err)
		}
	}
}

// isFatal reports whether an error ends an iteration.
func isFatal(err error) bool { return err != nil && !errors.Is(err, message.ErrCorrupt) }

// checkComplete returns an error if an index may lack a key.
func (all *Tables) checkComplete(topic string, x *index) error {
	if h := x.unnamedHole(); h.state != absent {
		return fmt.Errorf("list table %q: %w", nameOf(topic), all.log.Corruption(h.version.position(), errHole))
	}
	return nil
}
