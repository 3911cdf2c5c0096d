package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// A corrupt record is reported wherever it lies, whichever part of it is hit, and whichever derived files are left.
func TestCorruptRecordIsReportedWithoutDerivedFiles(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	const messages = 4
	original := t.TempDir()
	s := storetest.Create(t, original, warmlog.Options{NoIndex: true})
	var orders []int64 // physical offsets
	for off := range int64(messages) {
		at, err := s.Append(t.Context(), storetest.Message("orders", 0, off, 20))
		storetest.Must(t, err)
		orders = append(orders, at.PhysicalOffset)
		if off == 1 {
			storetest.Append(t, s, "others", 0, 0, 1)
		}
	}
	storetest.Must(t, s.Close())
	storetest.Each(t, map[string][]string{
		"all files":          nil,
		"no state":           {"warmlog"},
		"no queues":          {"consumequeue"},
		"no files of orders": {"consumequeue/orders"},
		"only the log":       {"warmlog", "consumequeue", "checkpoint"},
	}, func(t *testing.T, missing []string) {
		dir := t.TempDir()
		storetest.Must(t, os.CopyFS(dir, os.DirFS(original)))
		for _, name := range missing {
			storetest.Must(t, os.RemoveAll(filepath.Join(dir, name)))
		}
		segment := filepath.Join(layout.Store(dir).CommitLog(), layout.FileName(0))
		for _, off := range []int{0, 2, messages - 1} {
			for part, at := range map[string]int64{"size": 0, "magic": 5, "physical offset": 30, "body": 90} {
				what := fmt.Sprintf("%s of message %d", part, off)
				storetest.Flip(t, segment, orders[off]+at, 0)
				for args, want := range map[string]int{
					"cat": messages, "cat --log": messages, "cat --topic orders": messages - 1, "verify": -1,
				} {
					out, errOut, code := tool(t, append(strings.Fields(args), dir)...)
					printed := strings.Count(out, "\n")
					places := strings.Count(out+errOut, fmt.Sprintf("at byte %d:", orders[off]))
					if code != exitFailed || want >= 0 && (printed != want || places > 1 || errOut == "") {
						t.Errorf("%s: %s: exit %d, %d lines, %q", what, args, code, printed, errOut)
					}
				}
				reader := storetest.Open(t, dir, warmlog.Options{})
				_, errs := storetest.Messages(t, reader, "orders", 0)
				// Without its header and its entry, the last record belongs to no known queue.
				anonymous := off == messages-1 && part != "body" && len(reader.Corruptions()) == 1
				if !errors.Is(errors.Join(errs...), warmlog.ErrCorrupt) && !anonymous {
					t.Errorf("%s: Messages returns %v", what, errs)
				}
				storetest.Must(t, reader.Close())
				storetest.Flip(t, segment, orders[off]+at, 0)
			}
		}
	})
}

func TestFindAndGetReportACorruptFirstMessage(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	_, _, code := toolWith(t, "first\nsecond\n", "append", dir, "--topic=orders", "--keys=k1", "--segment-size=65536")
	for _, name := range []string{"warmlog", "index"} {
		storetest.Must(t, os.RemoveAll(filepath.Join(dir, name)))
	}
	storetest.Flip(t, filepath.Join(layout.Store(dir).CommitLog(), layout.FileName(0)), 90, 0)
	for args, want := range map[string]int{
		"find --key=k1": exitFailed, "find --key=other": exitGood, "get --offset=0": exitFailed,
	} {
		_, errOut, got := tool(t, append(strings.Fields(args), dir, "--topic=orders")...)
		if code != exitGood || got != want {
			t.Errorf("%s: exit %d, %s", args, got, errOut)
		}
	}
}
