package sources

import (
	"context"
	"maps"
	"slices"
	"sort"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/remote"
)

// Archive is a source that is no node. Each store asks it directly, also a slave and one without a node.
type Archive interface {
	remote.Supplier
	// Describe returns the source with the beginning of a queue, and the physical offset up to which it has the log.
	// It has all messages from Older.Start on, and may have earlier ones. ok is false if the log has no archive.
	Describe(ctx context.Context, q consumequeue.Named) (_ Older, end int64, ok bool)
	// LastRecord returns the number of the last confirmed change, or 0, and the physical offset after its record.
	LastRecord() (commit, end int64)
	// Failure returns why it does not answer, or nil.
	Failure() error
	// Narrow returns the lowest and the highest offset that the first message of a queue with at least a physical
	// offset and a store time can have, at any source. It saves a search its many requests.
	Narrow(ctx context.Context, q consumequeue.Named, physical, stored int64) (low, high int64, _ error)
}

// SetArchive adds the archive of the store. It is called before that has readers.
func (t *Table) SetArchive(a Archive) { t.archive = a }

// withArchive adds the archive to a sorted list of nodes. A node within its part of the log has no earlier message.
func (t *Table) withArchive(ctx context.Context, q consumequeue.Named, nodes []Older, logMin int64) []Older {
	if t.archive == nil {
		return nodes
	}
	archive, end, ok := t.archive.Describe(ctx, q)
	if !ok {
		return nodes
	}
	at := sort.Search(len(nodes), func(i int) bool { return nodes[i].Start >= archive.Start })
	for i := at; i < len(nodes) && end >= logMin; i++ {
		nodes[i].Outlived = max(archive.First-nodes[i].First, 0)
		nodes[i].First, nodes[i].IsReported = max(nodes[i].First, archive.First), archive.IsReported
	}
	return slices.Insert(nodes, at, archive)
}

// A node that lacks the last records of the archive would continue an earlier catalogue as the master. That can happen
// long after readers have stopped to wait for it. So the table notes how far each node has come, and expects it until
// an operator gives it up or removes it.

// lastArchiveRecord is [Archive.LastRecord]. The caller does not hold mu.
func (t *Table) lastArchiveRecord() (commit, end int64) {
	if t.archive == nil {
		return 0, 0
	}
	return t.archive.LastRecord()
}

// Member is another node that may become the master.
type Member struct {
	Name   string
	Commit int64 // see Node
}

// Members returns the nodes that a master expects, by name.
func (t *Table) Members() (all []Member) {
	p := t.present()
	if p.IsUnreplicated {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(t.nodes)) {
		if e := t.nodes[name]; !t.isSelfLocked(e) && !e.isGone() {
			all = append(all, Member{name, e.Commit})
		}
	}
	for _, name := range p.Remembered {
		if t.nodes[name] == nil {
			all = append(all, Member{Name: name})
		}
	}
	return all
}

// isGone reports whether nothing waits for a node any more.
func (n *Node) isGone() bool { return n.Standing == GivenUp && !n.IsExpected }
