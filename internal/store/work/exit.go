package work

import "context"

// Exit has the offsets at which a trim, or a group that seeks, stops keeping segments through a queue. They decide how
// much of a full disk's reserve the record of that move may take. The zero value lets no move free anything.
type Exit struct {
	first      int64 // of the messages in the log
	pastOldest int64 // of the first message after the oldest segment, or end
	inNewest   int64 // of the first message in the last segment, or end
	end        int64
}

// ExitOf returns the exit of a queue. If its entries cannot be read, only a move to its end counts as freeing.
func (l *Ledger) ExitOf(ctx context.Context, topic string, id int32) Exit {
	o := &l.options
	q := o.Queues.Get(topic, id)
	if q == nil {
		return Exit{}
	}
	first, end, err := q.Bounds(ctx)
	if err != nil {
		return Exit{}
	}
	offsetAt := func(physical int64) int64 {
		if off, err := q.Boundary(physical); err == nil {
			return min(off, end)
		}
		return end
	}
	size := o.Log.SegmentSize()
	pastOldest, inNewest := offsetAt(o.Log.Min()+size), offsetAt(o.Appender.End()/size*size)
	return Exit{first: first, pastOldest: pastOldest, inNewest: inNewest, end: end}
}

// keepsOldest reports whether the messages from an offset on keep the oldest segment.
func (e Exit) keepsOldest(from int64) bool { return max(from, e.first) < e.pastOldest }

// Next returns the lowest offset to which a move from another one counts as freeing.
func (e Exit) Next(from int64) int64 {
	if e.keepsOldest(from) {
		return e.pastOldest
	}
	return e.end
}

// End returns the end of the queue.
func (e Exit) End() int64 { return e.end }

// OriginOfTrim returns the origin of a trim from one first offset to another. While the disk is full, a queue can leave
// the oldest segment and reach its end only once each. So the reserve can hold the space for all that are not Partial.
func (e Exit) OriginOfTrim(from, to int64) Origin {
	from = max(from, e.first)
	// Deliveries can refill an emptied queue again and again. Giving up only those must not take the last of the
	// reserve.
	hasOnlyNewest := from >= e.inNewest && !e.keepsOldest(from)
	switch {
	case from >= e.end || to < e.Next(from):
		return Partial
	case to < e.end || hasOnlyNewest:
		return Passing
	}
	return Releasing
}

// OriginOfSeek is like OriginOfTrim, but only the seek out of the oldest segment is Releasing. The headroom grows by
// one seek with each group, and the space for trims does not.
func (e Exit) OriginOfSeek(from, to int64) Origin {
	switch {
	case e.OriginOfTrim(from, to) == Partial:
		return Partial
	case e.keepsOldest(from):
		return Releasing
	}
	return Passing
}
