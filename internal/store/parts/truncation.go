package parts

import "context"

// AroundTruncation runs instead of a truncation that removes visible records, from a physical offset on. It can still
// read them, and calls truncate to remove them.
type AroundTruncation func(ctx context.Context, off int64, truncate func() error) error

// SetAroundTruncation makes warmlog.Replica.Truncate call f. It must be called before replication starts.
func (p *Parts) SetAroundTruncation(f AroundTruncation) { p.AroundTruncation = f }
