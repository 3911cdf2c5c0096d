package main

import (
	"context"
	"errors"
	"os"
	"strings"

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

// check ends the command if the store has failed.
func check(err error) {
	if err != nil {
		panic(refusalOf(err))
	}
}

// refusalOf returns the reply for an error, with the code that clients know for it, or "" for nil.
func refusalOf(err error) refusal {
	code := "ERR "
	switch {
	case err == nil:
		return ""
	case errors.Is(err, group.ErrNoPosition):
		return "NOGROUP the consumer group this client was blocked on no longer exists"
	case errors.Is(err, replication.ErrStarting):
		code = "LOADING "
	case errors.Is(err, warmlog.ErrRole):
		code = "READONLY "
	case errors.Is(err, replication.ErrTooFew), errors.Is(err, replication.ErrNotHeld):
		code = "NOREPLICAS "
	case errors.Is(err, context.DeadlineExceeded):
		return "NOREPLICAS no slave has confirmed the write in time; it may still take effect"
	}
	return refusal(code + asCommands.Replace(err.Error()))
}

// asCommands turns the calls that warmlog's errors recommend into the commands of this server.
var asCommands = strings.NewReplacer(
	"Node.SetAcks lowers the number of the group, and Node.LowerAcks", "CONFIG SET "+acksSetting+" lowers the number",
	"Node.SetAcks", "CONFIG SET "+acksSetting,
	"Node.Promote", "REPLICAOF NO ONE",
	"a forced promotion", "REPLICAOF NO ONE FORCE")

// logWriter does that for the log.
type logWriter struct{}

func (logWriter) Write(p []byte) (int, error) {
	_, err := os.Stderr.WriteString(asCommands.Replace(string(p)))
	return len(p), err
}
