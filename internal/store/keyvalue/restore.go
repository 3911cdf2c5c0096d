package keyvalue

import (
	"context"
	"errors"
	"iter"

	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// Restore appends the records that a table has had in an earlier log as copies, so that they keep their versions. The
// caller has a master with the continuation of that log to itself. An error that is a corruption stands for records
// that are missing, and becomes a hole.
func (all *Tables) Restore(ctx context.Context, topic string, records iter.Seq2[*message.View, error]) error {
	all.writing.Lock()
	all.isRestoring = true
	all.writing.Unlock()
	host := all.options.Host
	// Also a table without records needs the first mark, or its queue would look like one that has lost its values.
	if err := host.WhileLeading(host.Term(), func() error { return all.Prepare(ctx) }); err != nil {
		return err
	}
	var batch []*message.Message
	var bytes int64
	flush := func() (err error) {
		if len(batch) > 0 {
			err = host.Append(ctx, work.Copy, host.Term(), batch...)
		}
		batch, bytes = batch[:0], 0
		return err
	}
	for v, err := range records {
		c, size := change{kind: copyOfHole, value: anyTag.bytes()}, int64(deleteBytes)
		switch {
		case err == nil:
			c, size = copyOf(v), int64(v.Size())
		case !errors.Is(err, message.ErrCorrupt):
			return err
		}
		// A hole concerns the records before its version, so that has to be a place in the new log.
		isNewHole := err != nil
		if isNewHole || bytes+size > all.batchBytes() {
			if err := flush(); err != nil {
				return err
			}
		}
		if isNewHole {
			c.version = VersionAt(all.log.Max())
		}
		if c.kind != 0 {
			batch, bytes = append(batch, c.message(topic)), bytes+size
		}
	}
	return flush()
}

// copyOf returns the change of a record as a copy, or the zero change if it has none.
func copyOf(v *message.View) change {
	c, ok := parse(v.Body())
	if !ok {
		return change{}
	}
	c.version = c.versionAt(v.PhysicalOffset())
	switch c.kind {
	case kindSet:
		c.kind = copyOfValue
	case kindDelete:
		c.kind = copyOfDeletion
	}
	return c
}
