package offline

import (
	"context"
	"fmt"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/message"
)

// openToRead opens a store without changing it, and shows all of its log. It refuses a directory that is no store.
func openToRead(ctx context.Context, dir string, o warmlog.Options) (*warmlog.Store, error) {
	if err := layout.CheckStore(layout.Store(dir)); err != nil {
		return nil, err
	}
	o.ReadOnly, o.DropBehind = true, true
	s, err := warmlog.OpenContext(ctx, dir, o)
	if err != nil {
		return nil, err
	}
	if err := parts.Of(s).IgnoreWatermark(ctx); err != nil {
		_ = s.Close() // it has written nothing
		return nil, err
	}
	return s, nil
}

// findLosses returns the missing parts of the log. It fails for a directory that is no store, which a read-only Open
// takes for an empty one.
func findLosses(ctx context.Context, s *warmlog.Store) ([]*message.CorruptionError, error) {
	if err := layout.CheckStore(parts.Of(s).Paths); err != nil {
		return nil, err
	}
	return parts.Of(s).Losses(ctx)
}

// checkComplete returns a [warmlog.ErrLogMissing] if a part of the log is missing.
func checkComplete(ctx context.Context, s *warmlog.Store) error {
	if missing := s.Recovery().Missing; missing != nil {
		return missing
	}
	losses, err := findLosses(ctx, s)
	if len(losses) == 0 {
		return err
	}
	return fmt.Errorf("%w; restore the file, or give its messages up with AcceptLoss", losses[0])
}
