package parts

import (
	"errors"

	"github.com/warmlog/warmlog/internal/store/record"
)

// ErrTooFew is replication.ErrTooFew. The store and the journal recognize it among the refusals of replicas.
var ErrTooFew = errors.New("too few slaves")

// ErrFullSlave comes with ErrTooFew if a slave is missing because its disk is full.
var ErrFullSlave = errors.New("the disk of a slave is full")

// ErrAwaited is [record.ErrAwaited], for the packages above the store.
var ErrAwaited = record.ErrAwaited
