package examples

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

func TestEngineContinuesWhateverItsQueueHasLost(t *testing.T) {
	long.Slow(t)
	program, dir := build(t, "engine"), t.TempDir()
	queueDir := consumequeue.Dir(filepath.Join(dir, "consumequeue"), "words", 0)
	queueFile := filepath.Join(queueDir, fmt.Sprintf("%020d", 0))
	zeroEntries := func(from, count int) func() {
		return func() {
			zeros := make([]byte, count*consumequeue.EntrySize)
			storetest.WriteAt(t, queueFile, int64(from*consumequeue.EntrySize), zeros)
		}
	}
	var want []string
	for _, damage := range []func(){
		func() {},
		func() {},
		zeroEntries(4, 4), // as after a kill
		zeroEntries(1, 2), // as after a power cut
		func() { must(t, os.Remove(queueFile)) },
	} {
		damage()
		args := []string{dir}
		for range 4 { // the third run begins the second segment
			args = append(args, fmt.Sprint(len(want), strings.Repeat("x", 100_000)))
			want = append(want, fmt.Sprint(len(want), " ", args[len(args)-1]))
		}
		out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput()
		var got []string
		for line := range strings.Lines(string(out)) {
			if !strings.HasPrefix(line, "copied from disk") {
				got = append(got, strings.TrimSpace(line))
			}
		}
		if err != nil || !slices.Equal(got, want) {
			t.Fatalf("got %d messages, want %d: %v\n%.20q", len(got), len(want), err, got)
		}
	}
	store := storetest.Open(t, dir, warmlog.Options{}) // docs/engine.md promises that
	var got []string
	for record, err := range store.Messages(t.Context(), "words", 0, 0) {
		must(t, err)
		got = append(got, fmt.Sprintf("%d %s", record.QueueOffset(), record.Body()))
	}
	if !slices.Equal(got, want) {
		t.Errorf("a store finds %.20q", got)
	}
}
