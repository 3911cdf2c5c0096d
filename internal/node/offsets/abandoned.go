package offsets

import (
	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/positions"
)

// WithdrawDeletions takes back what the deletions of some tombstones have done to the table, and then calls restore,
// which takes the tombstones back. The groups get their offsets from the other nodes again. The file changes first:
// once the tombstones are gone, nothing shows that the deletion of those offsets is abandoned.
func (t *Table) WithdrawDeletions(abandoned []warmlog.Deletion, restore func() error) error {
	consumers := t.Current()
	type queue struct {
		topic string
		id    int32
	}
	deleted := map[queue]int64{}
	for _, d := range abandoned {
		consumers.SetDeletion(d.Topic, "", 0)
		deleted[queue{d.Topic, d.QueueID}] = d.Position
	}
	countsNewMessages := func(e positions.Entry) bool {
		at, ok := deleted[queue{e.Topic, e.Queue}]
		return ok && e.Generation >= at
	}
	for _, e := range t.positions.Find(countsNewMessages) {
		t.positions.Replace(e, nil)
	}
	_ = t.Save() // it logs a failure, and the next save retries
	defer t.isMergeDue.Store(true)
	return restore()
}

// isOfAbandonedDeletion reports whether an entry of another history counts from a deletion that this log lacks. A
// deletion has no record, so it can lie exactly at the fork.
func (t *Table) isOfAbandonedDeletion(fork positions.Fork, e positions.Entry) bool {
	return e.Generation > 0 && e.Generation == fork.Physical && t.log.Generation(e.Topic, e.Queue, 0) < e.Generation
}
