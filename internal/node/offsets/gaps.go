package offsets

import (
	"strings"
	"sync"

	"github.com/warmlog/warmlog/internal/store/parts"
)

// A consumer can get ahead of its group without a record: the messages in between were removed, or its filter has
// rejected them. If the table refused its next commit with results, it would return to the offset of the group, pass
// the gap again, and never store a result.

// gap is a range of queue offsets in which pulls have found no record.
type gap struct{ from, to int64 }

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
	g := &t.gaps
	g.mu.Lock()
	defer g.mu.Unlock()
	if from != at && g.all[p] != (gap{at, from}) {
		return
	}
	if g.all == nil || len(g.all) >= maxGaps {
		g.all = map[Position]gap{}
	}
	p.Topic, p.Group = strings.Clone(p.Topic), strings.Clone(p.Group) // they can be parts of a large frame
	g.all[p] = gap{at, to}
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
	if t.gaps.of(p) == (gap{at, c.From}) {
		return at
	}
	if first, err := c.First(at); err == nil && first >= c.From { // the consumer's next pull meets an error, too
		return at
	}
	return c.From
}
