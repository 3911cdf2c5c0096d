package progress

import "github.com/warmlog/warmlog/internal/files/tables"

// Consumers is the progress of consumer groups, in memory. Topics and groups can have any names. All methods may be
// called concurrently.
//
// Brokers with the same messages exchange their tables ([Consumers.Offsets], [Consumers.Merge]) in any order, and reach
// the same state. Each position has a stamp: the time when the group was reset or deleted last, or committed a lower
// offset. The later stamp wins and, within one, the higher offset. So ordinary commits need no synchronous clocks, and
// an old copy of a table changes nothing.
type Consumers struct{ inner *tables.Consumers }

// NewConsumers returns a table with the content of a file, which may be nil.
func NewConsumers(from *Offsets) *Consumers { return &Consumers{tables.NewConsumers(from.inner())} }

// Commit sets the offset that a consumer has committed. It can be lower than before, as in RocketMQ.
//
// If a merged table has moved the group, commits are ignored until the consumer has learned of that from
// [Consumers.Offset]. Commit returns false for a negative queue or offset, and for an ignored commit of a consumer that
// has not asked.
func (c *Consumers) Commit(topic, group string, queue int32, offset int64) bool {
	return c.inner.Commit(topic, group, queue, offset)
}

// Offset returns the next offset that a group consumes of a queue.
//
// It also tells the consumer of a move. Its commits then count again: after a deletion at once, and else from two
// minutes after the move on.
func (c *Consumers) Offset(topic, group string, queue int32) (offset int64, ok bool) {
	return c.inner.Offset(topic, group, queue)
}

// Groups returns the groups with progress on a queue, and the next offset that each consumes. Unlike
// [Consumers.Offset] it tells no consumer of a move, so it fits a monitor, and the Readers of a store's retention.
func (c *Consumers) Groups(topic string, queue int32) map[string]int64 {
	return c.inner.Groups(topic, queue)
}

// Offsets returns the table as the content of a file, for [File.Save] and [Consumers.Merge].
func (c *Consumers) Offsets() *Offsets { return offsetsOf(c.inner.Offsets()) }

// Merge merges the table of another broker. If that is a RocketMQ slave, its higher positions count. moved has the
// groups whose running consumers must return to another position: see [Consumers.Offset].
func (c *Consumers) Merge(from *Offsets) (moved []string) { return c.inner.Merge(from.inner()) }
