package offline

import (
	"context"
	"fmt"
	"iter"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/archived"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/store/keyvalue"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/message"
)

// restoreValues appends the archived records of the tables of package kv to a new store. Messages can stay in the
// archive, but each node needs the values in its log.
func (r *Restored) restoreValues(ctx context.Context, s *warmlog.Store, c *archived.Client, root *archived.Root) error {
	tables := parts.Of(s).Tables
	for _, name := range root.Names() {
		q := root.Queues[name]
		if !consumequeue.IsTable(name.Topic) || q.Next == 0 {
			continue
		}
		r.Queues, r.Messages = r.Queues-1, r.Messages-(q.Next-q.First)
		if err := s.SetRole(ctx, getmessage.Master); err != nil {
			return err
		}
		if err := tables.Restore(ctx, name.Topic, r.recordsOf(ctx, c, root, name)); err != nil {
			return fmt.Errorf("the values in %s: %w", name.Topic, err)
		}
	}
	all, err := keyvalue.Reader{Tables: tables, AllowsStale: true}.Describe(ctx)
	for _, t := range all {
		r.Keys += t.Keys
	}
	return err
}

// recordsOf yields the archived records of a table, and a corruption for each run of missing ones.
func (r *Restored) recordsOf(
	ctx context.Context, c *archived.Client, root *archived.Root, name archived.Name,
) iter.Seq2[*message.View, error] {
	return func(yield func(*message.View, error) bool) {
		q, isWhole := root.Queues[name], true
		for off := q.First; off < q.Next; {
			run, err := c.Read(ctx, root, remote.Name{Topic: name.Topic}, off)
			switch {
			case err != nil:
				yield(nil, err)
				return
			case run.Records == nil:
				off, err = max(run.Next, off+1), message.ErrCorrupt
			case run.First > off:
				off, err = run.First, message.ErrCorrupt
			}
			for rest := run.Records; err == nil && off < run.Next; off++ {
				var v message.View
				if v, err = message.Decode(rest); err == nil && !yield(&v, nil) {
					return
				}
				rest = rest[v.Size():]
			}
			if err != nil && isWhole {
				isWhole = false
				r.Lacks = append(r.Lacks, fmt.Sprintf("records of %s, whose older keys count as lost", name.Topic))
			}
			if err != nil && !yield(nil, err) {
				return
			}
		}
	}
}
