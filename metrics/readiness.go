package metrics

import (
	"context"
	"errors"
	"strings"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
)

// readiness returns why /readyz fails, or nil. A store without a node is ready while it accepts appends.
func (c *collector) readiness(ctx context.Context) error {
	switch {
	case errors.Is(c.store.Health(), warmlog.ErrClosed):
		return warmlog.ErrClosed
	case c.node != nil:
		return c.node.Readiness(ctx)
	case c.store.Role() != getmessage.Master:
		return errors.New("only the node of this slave can tell whether it is in sync: pass it to metrics.Handler")
	}
	if lines, refuses := c.problems(c.store.Stats().Conditions); refuses {
		return errors.New("appends are refused: " + strings.Join(lines, "; "))
	}
	return nil
}
