package indexer

// Exclusive is an indexer that neither collects nor writes keys. It is valid during a call of [Indexer.Exclusive].
type Exclusive struct{ x *Indexer }

// Truncate removes the keys of the records starting at a physical offset.
func (e Exclusive) Truncate(off int64) error { return e.x.truncateLocked(off) }

// Exclusive waits for the write under way, and calls change, which may truncate the log.
func (x *Indexer) Exclusive(change func(Exclusive) error) error {
	return x.holdAll(func() error { return change(Exclusive{x}) })
}

// Truncate is [Exclusive.Truncate] for recovery, where nothing else has to wait for the log's change.
func (x *Indexer) Truncate(off int64) error {
	return x.holdAll(func() error { return x.truncateLocked(off) })
}

// Reindex removes the keys of the records starting at a physical offset. The next Sync adds them again, at least up to
// the offset dispatched, and searches read the log until then. The caller blocks checkpoints and truncations, and has
// lowered the indexed offset of the state.
func (x *Indexer) Reindex(from, dispatched int64) error {
	return x.holdAll(func() error {
		x.skipFrom(from)
		x.end = max(x.end, dispatched)
		return x.truncateWriterLocked(from)
	})
}

// skipFrom records that the keys from a physical offset on are missing. The caller holds mu, or opens the index.
func (x *Indexer) skipFrom(off int64) {
	if x.behind == notBehind || x.behind > off {
		x.behind = off
	}
}

// truncateLocked removes the keys of the records starting at a physical offset. The caller holds both locks.
func (x *Indexer) truncateLocked(off int64) error {
	x.behind = min(x.behind, off)
	x.end = min(x.end, off)
	x.synced = unknown // it may remove a corrupt file with earlier keys
	return x.truncateWriterLocked(off)
}

// truncateWriterLocked is truncateLocked for the files and the collected keys alone.
func (x *Indexer) truncateWriterLocked(off int64) error {
	x.addKeyless(x.keys.Keyless())
	x.keyless.limit(0, off)
	x.writer.PutBuffer(x.keys)
	err := x.writer.Truncate(off)
	x.keys = x.writer.TakeBuffer()
	return err
}
