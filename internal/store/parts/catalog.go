package parts

import "github.com/warmlog/warmlog/internal/store/trim"

// Catalog is the catalogue of a node's topics, as far as appends and reads ask it. They may hold locks of the store.
type Catalog interface {
	trim.Counts
	// CheckQueue returns an error if a topic was created with fewer queues.
	CheckQueue(topic string, id int32) error
}
