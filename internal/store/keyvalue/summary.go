package keyvalue

import (
	"cmp"
	"context"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/record"
	"github.com/warmlog/warmlog/message"
)

// The version of a watcher can be older than the log. It has missed nothing if the last change of its table below the
// log is not newer. The values do not tell that, because deletes and drops leave the log without a trace. So a master
// appends a summary before it raises the keep point. The log of each node begins at some segment, and so a summary has
// the last change of a table in each segment since an earlier summary.

// summary has the versions of changes and drops. Its record is in the queue of the marks, with numbers of 8 big-endian
// bytes: end, floor, and then pairs of a [tableID] and a version.
type summary struct {
	end int64 // physical offset up to which it knows the log
	// floor is a version after which the tables without changes here have had none.
	floor Version
	// changes begins for each table with the last change that an earlier summary has covered.
	changes map[tableID][]Version
}

// tableID is the xxhash64 of the topic of a table.
type tableID uint64

func idOf(topic string) tableID { return tableID(xxhash.Sum64String(topic)) }

const (
	pairBytes = 16
	// maxFormerTables limits the dropped tables in a summary. Earlier drops raise its floor.
	maxFormerTables = 256
	// flagFirst is the flag of the first mark of a log in which no table has had a change before.
	flagFirst = 1
)

// lastBelow returns a version after which a table has had no change below a physical offset.
func (s *summary) lastBelow(id tableID, physical int64) Version {
	versions := s.changes[id]
	if len(versions) == 0 {
		return s.floor
	}
	last := versions[0]
	for _, v := range versions[1:] {
		if v.position() < physical {
			last = max(last, v)
		}
	}
	return last
}

// next returns a summary that continues this one up to a physical offset, once it has got the changes since.
func (s *summary) next(end int64) *summary {
	next := &summary{end: end, floor: s.floor, changes: map[tableID][]Version{}}
	for id := range s.changes {
		next.changes[id] = []Version{s.lastBelow(id, s.end)}
	}
	return next
}

// add adds those changes of a table that lie at or above a physical offset.
func (s *summary) add(topic string, from int64, versions ...Version) {
	id := idOf(topic)
	if s.changes[id] == nil {
		s.changes[id] = []Version{s.floor}
	}
	for _, v := range versions {
		if v.position() >= from {
			s.changes[id] = append(s.changes[id], v)
		}
	}
}

// message returns the record of a summary, with a body of at most some bytes. It prefers the tables that exist, and
// then the newest drops. The others count for the floor, so their watchers may have to begin again without need.
func (s *summary) message(existing []tableID, maxBytes int64) *message.Message {
	var pairs []byte
	floor, rest := s.floor, maps.Clone(s.changes)
	take := func(id tableID) {
		if versions := rest[id]; int64(len(pairs)+(1+len(versions))*pairBytes) <= maxBytes {
			for _, v := range versions {
				pairs = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(pairs, uint64(id)), uint64(v))
			}
			delete(rest, id)
		}
	}
	for _, id := range existing {
		take(id)
	}
	newestFirst := slices.SortedFunc(maps.Keys(rest), func(a, b tableID) int {
		return cmp.Or(cmp.Compare(slices.Max(rest[b]), slices.Max(rest[a])), cmp.Compare(a, b))
	})
	for _, id := range newestFirst[:min(len(newestFirst), maxFormerTables)] {
		take(id)
	}
	for _, versions := range rest {
		floor = max(floor, slices.Max(versions))
	}
	m := markOf(s.end)
	m.Body = append(binary.BigEndian.AppendUint64(m.Body, uint64(floor)), pairs...)
	return m
}

// summaryIn returns the summary in a record of the queue of the marks, or nil. A first mark stands for an empty one.
func summaryIn(v *message.View) *summary {
	body := v.Body()
	number := func(at int) int64 { return int64(binary.BigEndian.Uint64(body[at:])) }
	if len(body) == markBytes && v.Flag() == flagFirst {
		return &summary{end: number(0)}
	}
	if len(body) == 0 || len(body)%pairBytes != 0 {
		return nil
	}
	s := &summary{end: number(0), floor: Version(number(8)), changes: map[tableID][]Version{}}
	for at := pairBytes; at < len(body); at += pairBytes {
		id := tableID(number(at))
		s.changes[id] = append(s.changes[id], Version(number(at+8)))
	}
	return s
}

// summaryAt returns the first summary that knows the log up to a physical offset. There is none if it is corrupt, or if
// a master that writes none has raised the keep point. The result then allows any change below that offset.
func (all *Tables) summaryAt(ctx context.Context, physical int64) (*summary, error) {
	q := all.marks()
	if isEmpty(q) { // no table has ever had a change
		return &summary{end: physical}, nil
	}
	_, end, err := q.Bounds(ctx)
	if err != nil {
		return nil, err
	}
	off, err := q.Boundary(physical)
	for r := all.impatient.Reader(q); err == nil && off < end; off++ {
		switch v, failure := r.Read(ctx, off); {
		case failure == nil:
			if s := summaryIn(v); s != nil && s.end >= physical {
				return s, nil
			}
		case !record.IsAbsent(failure):
			err = failure
		}
	}
	return &summary{end: physical, floor: Version(physical)}, err
}

// summarize returns the record of a summary up to a physical offset. The tables have read the log up to there.
func (all *Tables) summarize(ctx context.Context, tables []*table, end int64) (*message.Message, error) {
	keepPoint, err := all.KeepPoint(ctx, end)
	if err != nil {
		return nil, err
	}
	earlier, err := all.summaryAt(ctx, max(keepPoint, all.log.Min())) // the indexes have all changes from there on
	if err != nil {
		return nil, err
	}
	s := earlier.next(end)
	var existing []tableID
	for _, t := range tables {
		t.mu.RLock()
		if t.index.next > 0 { // a dropped table stays in memory for a while
			existing = append(existing, idOf(t.topic))
			s.add(t.topic, earlier.end, t.index.changes...)
		}
		t.mu.RUnlock()
	}
	for _, drop := range all.options.Dispatcher.Tombstones().List() {
		if consumequeue.IsTable(drop.Topic) && drop.Position > earlier.end {
			s.add(drop.Topic, earlier.end, Version(drop.Position))
		}
	}
	return s.message(existing, all.batchBytes()/2), nil
}
