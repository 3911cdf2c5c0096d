package offline

import (
	"errors"
	"path/filepath"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/checkpoint"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/message"
)

// unknownQueues are the queues that a store has lost: they have neither a directory nor a row in the queue table, and
// no record in the part of the log that Open has read.
type unknownQueues struct {
	store *warmlog.Store
	known map[consumequeue.Named]bool // nil if no queue can be lost
	// needSearch is set if a queue is lost, or if the queue table does not rule that out.
	needSearch bool
}

func newUnknownQueues(s *warmlog.Store) (*unknownQueues, error) {
	table, _, err := checkpoint.ReadTable(parts.Of(s).Paths, s.Recovery().Dispatched)
	u := &unknownQueues{store: s, needSearch: table != nil && !table.Complete}
	if table == nil || !table.Complete {
		u.known = map[consumequeue.Named]bool{}
		for _, name := range allQueues(s) {
			u.known[name] = true
		}
	}
	return u, err
}

// explain reports whether a mismatch is a valid record of a lost queue, and therefore no corruption of the log.
func (u *unknownQueues) explain(c *message.CorruptionError) bool {
	base, isSegment := layout.ParseFileName(filepath.Base(c.File))
	if u.known == nil || !isSegment || !errors.Is(c, ErrMisnumbered) {
		return false
	}
	v, _, err := u.store.Record(base+c.Offset, nil)
	if err != nil || !v.Queued() || !consumequeue.Valid(v.Topic(), v.QueueID()) {
		return false
	}
	isLost := !u.known[consumequeue.Named{Topic: string(v.Topic()), ID: v.QueueID()}]
	u.needSearch = u.needSearch || isLost
	return isLost
}
