package keyvalue

import (
	"context"
	"fmt"

	"github.com/warmlog/warmlog/internal/base/wake"
)

// Node is the replication of a store. It knows whether the visible log may lack changes that the group has made.
type Node interface {
	// Stale returns an [ErrStale] with the reason, or nil.
	Stale() error
	// AwaitCurrent waits until Stale would return nil. Its error has that reason, and the end of ctx or of the node.
	AwaitCurrent(context.Context) error
}

// SetNode makes reads depend on the replication of the store.
func (all *Tables) SetNode(n Node) { all.node.Store(&n) }

// AwaitCurrent is that of the [Node], if the store has one.
func (all *Tables) AwaitCurrent(ctx context.Context) error {
	if n := all.node.Load(); n != nil {
		return (*n).AwaitCurrent(ctx)
	}
	return nil
}

var errCopying = fmt.Errorf("%w: it has not copied all values yet", ErrStale)

// Stale returns why the tables may be old or incomplete, or nil. It does not wait.
func (all *Tables) Stale(ctx context.Context) error {
	if n := all.node.Load(); n != nil {
		if err := (*n).Stale(); err != nil {
			return err
		}
	}
	if all.mayLackTables(ctx) {
		return errCopying
	}
	return nil
}

// Reader reads the tables for package kv.
type Reader struct {
	*Tables
	// AllowsStale makes it answer from whatever the log has. A value that a slave has not copied yet is absent then.
	AllowsStale bool
}

// pauseForCopy waits a moment for the values that a slave lacks.
func pauseForCopy(ctx context.Context) error {
	if !wake.Pause(ctx, copyPoll) {
		return fmt.Errorf("%w: %w", errCopying, ctx.Err())
	}
	return nil
}
