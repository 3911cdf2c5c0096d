package offsets

import (
	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/positions"
)

// This file is for the deletions that have no record in the log.

// WithdrawDeletions implements [parts.Groups]. The groups get their offsets from the other nodes again. The file
// changes first: once the tombstones are gone, nothing shows that the deletion of those offsets is abandoned.
func (g *Groups) WithdrawDeletions(abandoned []warmlog.Deletion, restore func() error) error {
	t := g.Table
	<-t.attached               // replication starts first
	defer t.options.ShareNow() // before the other node gets the last table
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
	for _, e := range t.consumers.Find(countsNewMessages) {
		t.consumers.Replace(e, nil)
	}
	_ = t.Save() // it logs a failure, and the next save retries
	defer t.isMergeDue.Store(true)
	return restore()
}

// isOfAbandonedDeletion reports whether an entry of another history counts from a deletion that this log lacks.
// Without a record, that can lie exactly at the fork.
func (t *Table) isOfAbandonedDeletion(fork positions.Fork, e positions.Entry) bool {
	return e.Generation > 0 && e.Generation == fork.Physical && t.log.Generation(e.Topic, e.Queue, 0) < e.Generation
}
