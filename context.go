package warmlog

import "context"

// A call that writes and then waits has a poor result if its context has ended before the write: the wait fails at
// once, and the caller repeats a change that is stored. Middleware that cancels a context when its handler returns
// makes that the rule, and not a rare race. So such a call either writes nothing, or ignores its context.

// admitContext is called before the write of a call that then waits for it, and returns the context for the rest of
// the call. If ctx has ended, it refuses a write that a slave would have to confirm. Any other write needs only the
// local disk, and programs rely on its success, for example to store the last results of a loop that they have stopped.
func (s *Store) admitContext(ctx context.Context) (context.Context, error) {
	err := ctx.Err()
	if err == nil {
		return ctx, nil
	}
	if r := s.replicas.Load(); r.waits() && r.areNeeded != nil && r.areNeeded() {
		return ctx, err
	}
	return context.WithoutCancel(ctx), nil
}
