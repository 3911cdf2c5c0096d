package parts

import (
	"context"
	"errors"
)

// ErrTooFew is replication.ErrTooFew. The store and the journal recognize it among the refusals of replicas.
var ErrTooFew = errors.New("too few slaves")

type optionalKey struct{}

// WithReplicasOptional returns a context for writes whose loss in a fail-over only repeats messages. With it,
// Replica.Submit ignores [ErrTooFew], and its wait succeeds without replicas that are missing or silent. Other
// refusals, such as that of a lost lease, still apply.
func WithReplicasOptional(ctx context.Context, isOptional bool) context.Context {
	if AreReplicasOptional(ctx) == isOptional {
		return ctx
	}
	return context.WithValue(ctx, optionalKey{}, isOptional)
}

// AreReplicasOptional returns the setting of [WithReplicasOptional], or false.
func AreReplicasOptional(ctx context.Context) bool {
	isOptional, _ := ctx.Value(optionalKey{}).(bool)
	return isOptional
}
