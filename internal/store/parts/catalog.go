package parts

import (
	"context"

	"github.com/warmlog/warmlog/internal/store/trim"
)

// Catalog is the catalogue of a node's topics, as far as appends and reads ask it. They may hold locks of the store.
type Catalog interface {
	trim.Counts
	// CheckQueue returns an error if the user has given a topic fewer queues.
	CheckQueue(topic string, id int32) error
	// HasQueue reports whether the entry of a topic includes a queue, whether that has had a message or not.
	HasQueue(ctx context.Context, topic string, id int32) bool
}
