package sources

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/remote"
)

// Older is the archive, or another node whose messages count and whose log begins before this one.
type Older struct {
	Description // the name is empty for a node that is awaited, but has not described itself yet
	IsSource    bool
	IsConnected bool
	// HasLostName is set if another store runs under its name.
	HasLostName bool
	// Direct answers the requests of any node. It is nil for a node, which only its master can ask.
	Direct Archive
	// First is at or below the offset of its first message in a queue. Only [Table.OlderIn] sets it.
	First      int64
	IsReported bool // First is from a report of the node
	// Outlived is the number of messages before First that a node may still show, after their expiry in the archive.
	Outlived int64
}

// Older returns the sources and nodes that may have messages below this log, the earliest first.
func (t *Table) Older() []Older { return t.OlderIn(context.Background(), consumequeue.Named{}) }

// OlderIn is [Table.Older] with the beginnings of a queue.
func (t *Table) OlderIn(ctx context.Context, q consumequeue.Named) []Older {
	logMin := t.options.Log.Min()
	if logMin == 0 {
		return nil
	}
	return t.withArchive(ctx, q, t.olderNodes(q, logMin, t.present()), logMin)
}

// OlderIfReplicated is [Table.OlderIn] with the sources that a node ignores while it runs without replication.
func (t *Table) OlderIfReplicated(ctx context.Context, q consumequeue.Named) []Older {
	logMin, p := t.options.Log.Min(), t.present()
	p.IsUnreplicated = false
	return t.withArchive(ctx, q, t.olderNodes(q, logMin, p), logMin)
}

func (t *Table) olderNodes(q consumequeue.Named, logMin int64, p Present) (all []Older) {
	if p.IsAlone || p.IsUnreplicated {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range t.nodes {
		if t.countsLocked(e, &p) && e.Start < logMin {
			o := t.olderLocked(e, &p)
			o.First, o.IsReported = t.firstIn(&e.firsts, q)
			all = append(all, o)
		}
	}
	for _, peer := range p.Peers {
		e := t.nodes[peer.Name]
		isKnown := e != nil && e.IsStore(peer.ID)
		isListed := isKnown && (t.countsLocked(e, &p) || e.Standing == GivenUp && !peer.IsConnected)
		if peer.Serves && peer.Start < logMin && !isListed {
			all = append(all, Older{Description: peer.Description, IsConnected: peer.IsConnected})
		}
	}
	if p.AwaitsUnknown {
		all = append(all, Older{Description: Description{Supplies: true}})
	}
	trimmed, _ := t.firstIn(&t.trimmed, q)
	for i := range all {
		all[i].First = max(all[i].First, trimmed)
	}
	slices.SortFunc(all, func(a, b Older) int {
		return cmp.Or(cmp.Compare(a.Start, b.Start), cmp.Compare(a.Name, b.Name))
	})
	return all
}

// olderLocked describes the node of an entry.
func (t *Table) olderLocked(e *entry, p *Present) Older {
	o := Older{Description: e.Description, IsSource: e.Standing == Source, IsConnected: p.peerOf(e).IsConnected}
	if e.Name == t.self {
		o.HasLostName = !t.isSelfLocked(e)
	} else {
		o.HasLostName = !o.IsConnected && p.peer(e.Name).IsConnected
	}
	return o
}

// Trimmed returns an offset below which a queue was trimmed by records that this log no longer has, or 0.
func (t *Table) Trimmed(q consumequeue.Named) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	first, _ := t.firstIn(&t.trimmed, q)
	return first
}

// MayHaveOlder reports whether any known node may have messages below this log, even one that does not count now.
func (t *Table) MayHaveOlder() bool {
	if len(t.Older()) > 0 {
		return true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range t.nodes {
		if !t.isSelfLocked(e) && e.Start < t.options.Log.Min() {
			return true
		}
	}
	return false
}

// IsMaster reports whether the node of the table is a master, which may still be starting.
func (t *Table) IsMaster() bool {
	return t.present().IsMaster
}

// ErrAbsent is the error of a call that needs the answer of another node, and cannot wait for it any longer.
var ErrAbsent = errors.New("a node with older messages does not answer")

// Absence returns an [ErrAbsent] that names some nodes.
func Absence(all []Older) error {
	if names := Names(all); names != "" {
		return fmt.Errorf("%w: %s", ErrAbsent, names)
	}
	return fmt.Errorf("%w: the slaves have not connected yet", ErrAbsent)
}

// Names lists some absent nodes for an error.
func Names(all []Older) string {
	var names []string
	for _, o := range all {
		if o.Direct != nil {
			names = append(names, fmt.Sprintf("%s (%v)", o.Name, cmp.Or(o.Direct.Failure(), remote.ErrLate)))
		} else if o.HasLostName {
			names = append(names, fmt.Sprintf("%.300q (it runs with another store: is its volume mounted?)", o.Name))
		} else if o.Name != "" {
			names = append(names, fmt.Sprintf("%.300q", o.Name))
		}
	}
	return strings.Join(names, ", ")
}

// Loss is what a queue loses with a source: the messages from From up to To. Fewer may be left at that source.
type Loss struct {
	Topic   string `json:"topic"`
	QueueID int32  `json:"queue"`
	From    int64  `json:"from"`
	To      int64  `json:"to"`
	// Unread has the number of these messages that each group has not consumed.
	Unread map[string]int64 `json:"unread,omitempty"`
}
