package parts

import (
	"errors"
)

// ErrTooFew is replication.ErrTooFew. The store and the journal recognize it among the refusals of replicas.
var ErrTooFew = errors.New("too few slaves")
