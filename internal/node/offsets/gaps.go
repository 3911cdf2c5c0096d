package offsets

import (
	"strings"
	"sync"

	"github.com/warmlog/warmlog/internal/store/parts"
)

// A consumer can get ahead of its group without a record: the messages in between were removed, or its filter has
// rejected them. If the table refused its next commit with results, it would return to the offset of the group, pass
// the gap again, and never store a result.

// gap is a range of queue offsets in which pulls have found no record, or which the first pull of a group has left out.
type gap struct {
	from, to int64
	stamp    int64 // of the position, so that a group which is moved back to from must read the range
}

// gapOf returns a gap with the present stamp of a position.
func (t *Table) gapOf(p Position, from, to int64) gap {
	return gap{from, to, t.consumers.Stamp(p.Topic, p.Group, p.Queue)}
}

// maxGaps limits the memory of gaps. A consumer whose gap is forgotten passes it once more.
const maxGaps = 1 << 14

// gaps has the last gap of each position that has begun at its offset.
type gaps struct {
	mu  sync.Mutex
	all map[Position]gap
}

// Pass notes that a pull of a group has led from one offset to a higher one without a record.
func (t *Table) Pass(p Position, from, to int64) {
	at, found := t.Offset(p)
	if !found {
		return
	}
	g, passed := &t.gaps, t.gapOf(p, at, to)
	g.mu.Lock()
	defer g.mu.Unlock()
	if from != at && g.all[p] != (gap{at, from, passed.stamp}) {
		return
	}
	if g.all == nil || len(g.all) >= maxGaps {
		g.all = map[Position]gap{}
	}
	p.Topic, p.Group = strings.Clone(p.Topic), strings.Clone(p.Group) // they can be parts of a large frame
	g.all[p] = passed
}

func (g *gaps) of(p Position) gap {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.all[p]
}

// origin returns the offset at which a group must be for a commit. It is the group's own if only a gap lies between
// that and the commit.
func (t *Table) origin(p Position, c parts.Commit) int64 {
	at, found := t.Offset(p)
	if !found || at >= c.From {
		return c.From
	}
	if t.gaps.of(p) == t.gapOf(p, at, c.From) {
		return at
	}
	if first, err := c.First(at); err == nil && first >= c.From { // the consumer's next pull meets an error, too
		return at
	}
	return c.From
}
