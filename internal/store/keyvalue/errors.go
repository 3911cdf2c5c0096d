package keyvalue

import (
	"errors"
	"fmt"

	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/kinds"
)

// Package kv exports these errors, and describes them.
var (
	ErrNotFound = errors.New("key not found")
	ErrFull     = errors.New("the tables have reached their limit")
	ErrTooOld   = errors.New("the log no longer has all changes since that version")
	ErrStale    = errors.New("the tables of this node may be out of date")
)

var (
	errLost = kinds.New("lost-key", "this corrupt or missing record may have changed the key; set or delete that")
	errHole = kinds.New("unknown-key", "this corrupt or missing record may have had a key that the table now lacks")
	// errOutdated makes a reader or a round of copies begin again, because a table has changed under it.
	errOutdated = errors.New("the table has changed")
)

// ConflictError is kv.ConflictError.
type ConflictError struct {
	Table    string  `json:"table"`
	Key      string  `json:"key"`
	Expected Version `json:"expected"`
	Current  Version `json:"current"`
}

func (e *ConflictError) Error() string {
	describe := func(v Version) string {
		if v == Absent {
			return "no value"
		}
		return fmt.Sprintf("version %d", v)
	}
	return fmt.Sprintf("key %.300q of table %q has %s, expected %s", e.Key, e.Table, describe(e.Current),
		describe(e.Expected))
}

// Unwrap returns warmlog.ErrConflict.
func (e *ConflictError) Unwrap() error { return generation.ErrUnexpected }

// Compare returns a [*ConflictError] unless a key has the expected version.
func Compare(topic, key string, expected, current Version) error {
	if expected == Any || expected == current {
		return nil
	}
	return &ConflictError{Table: nameOf(topic), Key: key, Expected: expected, Current: current}
}
