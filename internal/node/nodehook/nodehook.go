// Package nodehook lets package broker add what RocketMQ's protocol needs to a node, without a public API. The hooks
// reach node.Open in its context, like those of net/http/httptrace.
package nodehook

import (
	"context"
	"iter"

	"github.com/warmlog/warmlog/internal/node/offsets"
	"github.com/warmlog/warmlog/internal/node/router"
	"github.com/warmlog/warmlog/progress"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/routing"
)

// Hooks extend one node. Each function may be nil, and may be called before Open returns.
type Hooks struct {
	Rules routing.Rules

	// Loaded is called under the store's lock, before recovery. It gets the stored offsets, or nil. An error ends Open.
	Loaded func(*progress.Offsets) error
	// Readers replaces the node's function for Retention.Readers.
	Readers func(topic string, queue int32) iter.Seq2[string, int64]
	// Collect merges the offsets of slaves that send no documents, when this node first is a master.
	Collect func(context.Context)
	// Moved is called for each group whose running consumers another node has reset.
	Moved func(group string)
	// Received is called for each document of another node, also for those that the node has handled.
	Received func(replication.Document)

	// Open sets Offsets before it calls Loaded, and Router before it returns.
	Offsets *offsets.Table
	Router  *router.Router
}

type contextKey struct{}

// With returns a context that passes hooks to node.Open.
func With(ctx context.Context, hooks *Hooks) context.Context {
	return context.WithValue(ctx, contextKey{}, hooks)
}

// From returns the hooks of a context, or empty ones.
func From(ctx context.Context) *Hooks {
	if hooks, ok := ctx.Value(contextKey{}).(*Hooks); ok {
		return hooks
	}
	return &Hooks{}
}
