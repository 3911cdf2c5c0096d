package sources

import (
	"context"
	"slices"
	"sort"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/files/remote"
)

// Archive is a source that is no node. Each store asks it directly, also a slave and one without a node.
type Archive interface {
	remote.Supplier
	// Describe returns the source with the beginning of a queue, and the physical offset up to which it has the log.
	// It has all messages from Older.Start on, and may have earlier ones. ok is false if the log has no archive.
	Describe(ctx context.Context, q consumequeue.Named) (_ Older, end int64, ok bool)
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
