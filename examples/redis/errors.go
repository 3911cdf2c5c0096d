package main

import (
	"context"
	"errors"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/replication"
)

// refusal is the text of an error reply, which begins with a code such as ERR.
//
// Nearly each step of a command can fail, and the client then always gets the error. So a command ends early by a
// panic with a refusal, which try recovers, as the parsers of the standard library do.
type refusal string

// try returns the refusal that has ended f, or "". Other panics go on.
func try(f func()) (r refusal) {
	defer func() {
		p := recover()
		if r, _ = p.(refusal); p != nil && r == "" {
			panic(p)
		}
	}()
	f()
	return ""
}

func require(condition bool, otherwise refusal) {
	if !condition {
		panic(otherwise)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// check ends the command if the store has failed, with the code that clients know for the error.
func check(err error) {
	switch {
	case err == nil:
	case errors.Is(err, group.ErrNoPosition):
		panic(noGroup)
	case errors.Is(err, replication.ErrStarting):
		panic(refusal("LOADING " + err.Error()))
	case errors.Is(err, warmlog.ErrRole):
		panic(refusal("READONLY " + err.Error()))
	case errors.Is(err, replication.ErrTooFew), errors.Is(err, replication.ErrNotHeld):
		panic(refusal("NOREPLICAS " + err.Error()))
	case errors.Is(err, context.DeadlineExceeded):
		panic(refusal("NOREPLICAS no slave has confirmed the write in time; it may still take effect"))
	default:
		panic(refusal("ERR " + err.Error()))
	}
}
