package faults_test

import (
	"errors"
	"strings"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

var must = storetest.Must

type queueID struct {
	topic string
	id    int32
}

// isCorruptionAt reports whether an error is a corruption at the given position.
func isCorruptionAt(err error, path string, at int64) bool {
	var d *message.CorruptionError
	return errors.As(err, &d) && errors.Is(err, warmlog.ErrCorrupt) && d.File == path && d.Offset == at
}

// mentions reports whether one line contains all words.
func mentions(lines []string, words ...string) bool {
	for _, line := range lines {
		n := 0
		for _, w := range words {
			if strings.Contains(line, w) {
				n++
			}
		}
		if n == len(words) {
			return true
		}
	}
	return false
}

// modes are the ways in which the previous writer ended.
var modes = map[string]func(*storetest.Store){
	"stopped": func(b *storetest.Store) { b.Close() },
	"killed":  func(b *storetest.Store) { b.Kill() },
}
