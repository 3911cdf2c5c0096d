package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// fillTopic appends n messages of 1,000 bytes to a store with small segments.
func fillTopic(t *testing.T, dir, topic string, n int) {
	t.Helper()
	input := strings.Repeat(strings.Repeat("x", 1000)+"\n", n)
	_, errOut, code := toolWith(t, input, "append", dir, "--topic", topic, "--segment-size", "65536")
	if code != exitGood {
		t.Fatal(errOut)
	}
}

func wantTrimRefused(t *testing.T, wantCode int, want string, args ...string) {
	t.Helper()
	_, errOut, code := tool(t, append([]string{"trim"}, args...)...)
	if code != wantCode || !strings.Contains(errOut, want) {
		t.Errorf("trim %v: exit %d, %s; want %q", args, code, errOut, want)
	}
}

func TestTrimFreesSegmentsAndNamesTheirKeeper(t *testing.T) {
	dir := t.TempDir()
	fillTopic(t, dir, "orders", 150)
	fillTopic(t, dir, "audit", 1)
	fillTopic(t, dir, "orders", 150)
	got := lines[trimJSON](t, good(t, "trim", dir, "--topic", "orders", "--below", "290", "--json"))[0]
	want := trimJSON{Topic: "orders", Trimmed: 290, MinOffset: 290, MaxOffset: 300, DeletedSegments: 2, KeptBy: "audit"}
	if got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
	if n := strings.Count(good(t, "cat", dir, "--topic", "orders"), "\n"); n != 10 {
		t.Errorf("cat prints %d messages", n)
	}
	out := good(t, "trim", dir, "--topic", "audit", "--below", "1")
	const text = "trimmed 1 message: audit/0 has the offsets 1 to 1\ndeleted 2 segments\n" +
		"topic orders keeps the oldest segment\n"
	if out != text {
		t.Error(out)
	}
	good(t, "verify", dir)
}

func TestTrimRefusesWrongArguments(t *testing.T) {
	dir := t.TempDir()
	fillTopic(t, dir, "orders", 3)
	wantTrimRefused(t, exitMisuse, "--below are required", dir, "--topic", "orders")
	wantTrimRefused(t, exitMisuse, "must not be negative", dir, "--topic", "orders", "--below", "-1")
	wantTrimRefused(t, exitFailed, "the queue ends at 3", dir, "--topic", "orders", "--below", "4")
	wantTrimRefused(t, exitFailed, "bills", dir, "--topic", "bills", "--below", "0")
	missing := filepath.Join(dir, "missing")
	wantTrimRefused(t, exitFailed, missing, missing, "--topic", "orders", "--below", "0")
	if _, err := os.Stat(missing); err == nil {
		t.Error("trim has created a store")
	}
}

func TestTrimRefusesReplicatedStores(t *testing.T) {
	t.Parallel()
	dirs := []string{t.TempDir(), t.TempDir()}
	master := startMaster(t, dirs[0], "--acks", "1")
	slave := startSlave(t, dirs[1], master)
	slave.has(master.fill(3))
	slave.stop()
	master.stop()
	for _, dir := range dirs {
		wantTrimRefused(t, exitFailed, "is replicated", dir, "--topic", "orders", "--below", "2")
	}
	good(t, "diff", dirs[0], dirs[1])
}
