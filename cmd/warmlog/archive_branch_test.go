package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/archive"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/offline"
)

// useArchived opens a store with its archive, and closes it once the archive has the changes of use.
func useArchived(t *testing.T, dir, bucket string, use func(*warmlog.Store)) {
	t.Helper()
	o := warmlog.Options{LockWait: time.Minute, Archive: warmlog.Archive{Bucket: archive.Dir(bucket)}}
	s, err := warmlog.Open(dir, o)
	storetest.Must(t, err)
	defer s.Close()
	use(s)
	waitfor.Call(t, "the upload", s.FlushArchive)
}

func wantParts(t *testing.T, out string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(out, part) {
			t.Errorf("no %q in\n%s", part, out)
		}
	}
}

func restored(t *testing.T, bucket string, flags ...string) (dir string, r offline.Restored) {
	t.Helper()
	dir = t.TempDir()
	return dir, lines[offline.Restored](t, good(t, append([]string{"restore", bucket, dir, "--json"}, flags...)...))[0]
}

func TestBranchesAreListedDroppedAndTakenOver(t *testing.T) {
	t.Parallel()
	_, bucket := archivedStore(t, warmlog.Retention{})
	dir, drill := restored(t, bucket)
	wantRefused(t, exitFailed, "no such head or branch", "archive", "take-over", bucket, drill.Branch)
	useArchived(t, dir, bucket, func(s *warmlog.Store) { storetest.Append(t, s, "orders", 0, 400, 1) })
	wantParts(t, good(t, "inspect", bucket), "branch       original (owner)", drill.Branch)
	wantRefused(t, exitFailed, "--head", "restore", bucket, t.TempDir())
	wantRefused(t, exitFailed, "newer messages", "archive", "drop", bucket, drill.Branch)
	wantRefused(t, exitFailed, "owns the archive", "archive", "drop", bucket, "original", "--force")
	wantRefused(t, exitMisuse, "BRANCH", "archive", "drop", bucket, "")
	wantParts(t, good(t, "archive", "drop", bucket, drill.Branch, "--force"), "is dropped")

	dir, next := restored(t, bucket)
	useArchived(t, dir, bucket, func(s *warmlog.Store) { storetest.Append(t, s, "orders", 0, 400, 2) })
	if _, errOut, code := tool(t, "archive", "take-over", bucket, next.Branch); code != exitGood {
		t.Fatal(errOut)
	}
	info := lines[archiveInfoJSON](t, good(t, "inspect", bucket, "--json"))[0]
	if info.Branch != next.Branch || !info.IsOwner || len(info.OtherHeads) > 0 || info.Queues[0].Max != 402 {
		t.Errorf("%+v", info)
	}
}

func TestEachTimeThatInspectShowsCanBeRestored(t *testing.T) {
	t.Parallel()
	dir, bucket := archivedStore(t, warmlog.Retention{})
	time.Sleep(20 * time.Millisecond) // so that the states have different times
	useArchived(t, dir, bucket, func(s *warmlog.Store) { storetest.Must(t, s.DeleteTopic(t.Context(), "orders")) })
	times := lines[archiveInfoJSON](t, good(t, "inspect", bucket, "--json"))[0].Times
	wantParts(t, good(t, "inspect", bucket), "from "+formatTime(times[0])+" on")
	var most, last int64
	for _, at := range times {
		_, r := restored(t, bucket, "--at", formatTime(at))
		if most, last = max(most, r.Messages), r.Messages; r.Written != at {
			t.Errorf("the state at %d is from %d", at, r.Written)
		}
	}
	if most != 800 || last != 0 {
		t.Errorf("the states have up to %d messages, and the last one %d", most, last)
	}
	wantRefused(t, exitFailed, "the earliest one is from", "restore", bucket, t.TempDir(), "--at", "2d ago")
	wantRefused(t, exitMisuse, "--at", "restore", bucket, t.TempDir(), "--at", "noon")
}

func TestLostPageIsGivenUpOnlyByForce(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	bucket := t.TempDir()
	o := warmlog.Options{SegmentSize: 4096, NoIndex: true, Archive: warmlog.Archive{Bucket: archive.Dir(bucket)}}
	s := storetest.Create(t, t.TempDir(), o)
	for offset := range int64(280) { // each fills a segment
		_, err := s.Append(t.Context(), storetest.Message("orders", 0, offset, 2500))
		storetest.Must(t, err)
	}
	waitfor.Call(t, "the upload", s.FlushArchive)
	storetest.Must(t, s.Close())
	for _, folder := range []string{"pages", "copies"} {
		storetest.Must(t, os.RemoveAll(filepath.Join(bucket, "catalog", folder)))
	}
	for _, step := range []struct{ flag, out, note string }{
		{"--json", `"from":0,"to":256`, "nothing has changed"},
		{"--force", "orders  0      0     256", "are given up"},
		{"--force", "", "no reader waits"},
	} {
		out, note, code := tool(t, "archive", "give-up", bucket, step.flag)
		if code != exitGood || !strings.Contains(out, step.out) || !strings.Contains(note, step.note) {
			t.Errorf("%s: exit %d, %s%s", step.flag, code, out, note)
		}
	}
	if out, _, _ := tool(t, "cat", bucket); strings.Count(out, "\n") != 280-256 {
		t.Errorf("cat prints %d messages", strings.Count(out, "\n"))
	}
}

// wantRefused runs a command line that must fail with an exit code and a text, and print no result.
func wantRefused(t *testing.T, wantCode int, want string, args ...string) {
	t.Helper()
	if out, errOut, code := tool(t, args...); code != wantCode || !strings.Contains(errOut, want) || out != "" {
		t.Errorf("%v: exit %d, %s%s; want %q", args, code, out, errOut, want)
	}
}
