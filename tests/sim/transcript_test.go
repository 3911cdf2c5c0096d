//go:build linux

package sim_test

import (
	"encoding/binary"
	"fmt"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/tombstone"
	"github.com/warmlog/warmlog/kv"
	"github.com/warmlog/warmlog/message"
)

// The simulation reads the changes of tables from the segment files, before retention or corruption can reach them. It
// ignores copies and marks. So it knows what each node must show, also after a call without an answer, and also at a
// node whose log the group will lose.

// cell names a key of a table. Without a key it stands for all of them.
type cell struct{ table, key string }

func (c cell) covers(other cell) bool {
	return c.table == other.table && (c.key == "" || c.key == other.key)
}

// change is a set, a delete, or a drop, which has no key.
type change struct {
	cell
	value             string // empty unless it is a set
	expected, version kv.Version
	written           time.Time // when the simulation has found it in a log
}

func (c *change) String() string {
	return fmt.Sprintf("%v=%.8q (version %d, expected %d)", c.cell, c.value, c.version, c.expected)
}

// changes are those of a log, in its order. Each prefix is a state of the tables.
type changes []*change

// upTo returns the changes up to a version.
func (all changes) upTo(v kv.Version) changes {
	return all[:sort.Search(len(all), func(i int) bool { return all[i].version > v })]
}

// continues reports whether the changes begin with some others.
func (all changes) continues(first changes) bool {
	n := len(first)
	return n == 0 || n <= len(all) && all[n-1] == first[n-1]
}

// entry returns the value that the changes leave for a key. It is empty if the key is absent.
func (all changes) entry(of cell) (value string, _ kv.Version) {
	for _, c := range slices.Backward(all) {
		if !c.covers(of) {
			continue
		}
		if c.value == "" {
			break
		}
		return c.value, c.version
	}
	return "", kv.Absent
}

// transcript has the changes in the log of a reign, with those that it has inherited.
type transcript struct {
	changes
	end int64 // the physical offset up to which it is complete
}

// transcribe reads the new records of all logs. Like observe, it takes no lock.
func (r *run) transcribe() {
	for _, g := range r.reigns {
		for _, m := range r.machines {
			if p := m.process; p.isOpen() && !g.isClosed {
				g.transcribe(p)
			}
		}
	}
}

// transcribe continues the transcript with the records of the reign that a node has in its files.
func (g *reign) transcribe(p *process) {
	if g.transcript == nil {
		inherited, isKnown := g.base.changes()
		if !isKnown {
			return
		}
		g.transcript = &transcript{slices.Clone(inherited), g.start}
	}
	for t := g.transcript; t.end < p.logEnd() && p.originOf(t.end+1).reign == g; {
		size, magic := framing.Size(p.readFile(t.end, framing.BlankSize))
		if magic == framing.MagicBlank {
			t.end += p.r.segment - t.end%p.r.segment
			continue
		}
		if size < framing.MinSize || int64(size) > p.r.segment { // the record is still in a buffer
			return
		}
		v, err := message.Decode(p.readFile(t.end, int(size)))
		if err != nil || v.CheckAt(t.end) != nil {
			return
		}
		if c := changeIn(&v); c != nil {
			t.changes = append(t.changes, c)
		}
		t.end += int64(size)
	}
}

func (m *machine) segmentFile(physical int64) string {
	return filepath.Join(layout.Store(m.dir).CommitLog(), layout.FileName(physical-physical%m.r.segment))
}

// readFile returns the bytes of the log at a physical offset, or zeros if their file is missing.
func (m *machine) readFile(physical int64, size int) []byte {
	b := make([]byte, size)
	fd, err := unix.Open(m.segmentFile(physical), unix.O_RDONLY, 0)
	if err == nil {
		_, err = unix.Pread(fd, b, physical%m.r.segment)
		check(err)
		check(unix.Close(fd))
	}
	return b
}

// changeIn returns the change in a record, or nil. internal/store/keyvalue/record.go describes the body.
func changeIn(v *message.View) *change {
	const kindDelete, atVersion, atLength, atKey = 2, 1, 9, 11
	c := &change{expected: kv.Any, version: kv.Version(v.PhysicalOffset() + 1), written: time.Now()}
	topic, body := string(v.Topic()), v.Body()
	switch {
	case tombstone.IsRecord(v):
		list, err := tombstone.Decode(v)
		check(err)
		topic = list[0].Topic
	case consumequeue.IsTable(topic) && body[0] <= kindDelete:
		atValue := atKey + binary.BigEndian.Uint16(body[atLength:])
		c.key, c.value = string(body[atKey:atValue]), string(body[atValue:])
		c.expected = kv.Version(binary.BigEndian.Uint64(body[atVersion:]))
	default:
		return nil
	}
	var isTable bool
	if c.table, isTable = strings.CutPrefix(topic, consumequeue.TablePrefix); !isTable {
		return nil
	}
	return c
}

// changes returns those of the log that ends at an origin.
func (o origin) changes() (_ changes, isKnown bool) {
	if o.reign == nil || o.reign.transcript == nil || o.reign.transcript.end < o.end {
		return nil, o.end == 0
	}
	return o.reign.transcript.upTo(kv.Version(o.end)), true
}

// visibleEnd returns the origin of the high watermark of the node. It is zero unless the run has tables.
func (p *process) visibleEnd() origin {
	if p.r.tables == nil {
		return origin{}
	}
	p.r.observe()
	return p.originOf(parts.Of(p.Store()).Log.Max())
}
