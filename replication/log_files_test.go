package replication_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// logBytes reads a part of a store's log from its files.
func logBytes(t testing.TB, dir string, from, to int64) (all []byte) {
	t.Helper()
	all = make([]byte, 0, to-from+2*segmentSize)
	for at := from - from%segmentSize; at < to; at += segmentSize {
		b, err := os.ReadFile(filepath.Join(dir, "commitlog", fmt.Sprintf("%020d", at)))
		must(t, err)
		all = append(all, b...)
	}
	skip := from % segmentSize
	return all[skip : skip+to-from]
}

// sameLog compares a part of two logs.
func sameLog(t *testing.T, a, b string, from, to int64) {
	t.Helper()
	if !bytes.Equal(logBytes(t, a, from, to), logBytes(t, b, from, to)) {
		t.Errorf("the logs differ between %d and %d", from, to)
	}
}
