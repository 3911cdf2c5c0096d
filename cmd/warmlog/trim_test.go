package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/node/purge"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/schedule"
)

// fillTopic appends n messages of 980 bytes to a store with small segments.
func fillTopic(t *testing.T, dir, topic string, n int) {
	t.Helper()
	input := strings.Repeat(strings.Repeat("x", 980)+"\n", n)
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
		wantTrimRefused(t, exitGood, "warmlog trim --broker HOST:PORT --topic orders --queue 0 --below 0",
			dir, "--topic", "orders", "--below", "0", "--dry-run")
	}
	good(t, "diff", dirs[0], dirs[1])
}

func TestAppendRefusesReplicatedStores(t *testing.T) {
	t.Parallel()
	ofMaster, ofSlave, ofRocketMQ := t.TempDir(), t.TempDir(), t.TempDir()
	master := startMaster(t, ofMaster, "--acks", "1")
	slave, foreign := startSlave(t, ofSlave, master), startSlave(t, ofRocketMQ, master, "--protocol", "rocketmq")
	end := master.fill(3)
	slave.has(end)
	foreign.has(end)
	foreign.stop()
	slave.stop()
	master.stop()
	for _, dir := range []string{ofMaster, ofSlave, ofRocketMQ} {
		wantRefused(t, exitFailed, "is replicated", "append", dir, "--topic", "orders")
	}
	good(t, "repair", ofSlave)
	backup := filepath.Join(t.TempDir(), "backup")
	good(t, "backup", ofSlave, backup)
	good(t, "append", backup, "--topic", "orders")
}

func wantText(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("the output is\n%swant\n%s", got, want)
	}
}

// datedStore returns a store whose queues 0, 1 and 2 of orders have 4, 3 and 2 messages. The message with offset n was
// stored at n o'clock on 2024-05-31 in UTC.
func datedStore(t *testing.T) (dir string) {
	dir = t.TempDir()
	for hour := range 4 {
		clock := func() time.Time { return time.Date(2024, 5, 31, hour, 0, 0, 0, time.UTC) }
		s, err := warmlog.Open(dir, warmlog.Options{SegmentSize: 1 << 20, Clock: clock})
		storetest.Must(t, err)
		for id := range min(3, int32(4-hour)) {
			_, err := s.Append(t.Context(), &message.Message{Topic: "orders", QueueID: id, Body: []byte("x")})
			storetest.Must(t, err)
		}
		storetest.Must(t, s.Close())
	}
	return dir
}

// selections has, for flags of trim, the first offsets that they leave in the queues of datedStore.
var selections = map[string]string{
	"--below 2":           "[2 0 0]",
	"--queue 1 --below 2": "[0 2 0]",
	"--queue 1 --all":     "[0 3 0]",
	"--queue 2 --before 2024-05-31T00:30:00Z":    "[0 0 1]",
	"--all-queues --below 3":                     "[3 3 2]",
	"--all-queues --before 2024-05-31T01:00:00Z": "[1 1 1]",
	"--all-queues --before 2024-05-30T12:00:00Z": "[0 0 0]",
	"--all-queues --before now":                  "[4 3 2]",
	"--all-queues --all":                         "[4 3 2]",
}

// firstOffsets returns the first offset of each queue of orders.
func firstOffsets(t *testing.T, dir string) string {
	t.Helper()
	var first []int64
	for _, q := range inspected(t, dir).Queues {
		if q.Topic == "orders" {
			first = append(first, q.Min)
		}
	}
	return fmt.Sprint(first)
}

// testSelection runs trim on a datedStore: first as a dry run, and then twice. target has the words that name it.
func testSelection(t *testing.T, dir, flags, want string, target ...string) {
	args := append(strings.Fields("trim --json --topic orders "+flags), target...)
	planned := lines[trimJSON](t, good(t, append(args, "--dry-run")...))
	if got := firstOffsets(t, dir); got != "[0 0 0]" {
		t.Errorf("after a dry run the queues begin at %s", got)
	}
	done := lines[trimJSON](t, good(t, args...))
	done[len(done)-1].KeptBy = ""
	if got, want := mustJSON(t, done), mustJSON(t, planned); got != want {
		t.Errorf("the result is %s, but that of the dry run %s", got, want)
	}
	for i, q := range lines[trimJSON](t, good(t, args...)) {
		if q.Trimmed != 0 || q.MinOffset != done[i].Trimmed {
			t.Errorf("the repetition of %+v is %+v", done[i], q)
		}
	}
	if got := firstOffsets(t, dir); got != want {
		t.Errorf("the queues begin at %s, want %s", got, want)
	}
}

func TestTrimSelectsInAStoppedStore(t *testing.T) {
	t.Parallel()
	for flags, want := range selections {
		t.Run(flags, func(t *testing.T) {
			dir := datedStore(t)
			testSelection(t, dir, flags, want, dir)
		})
	}
}

func TestTrimRefusesUnclearSelections(t *testing.T) {
	dir := datedStore(t)
	for flags, want := range map[string]string{
		"DIR --all":                                   "--all needs --queue or --all-queues",
		"DIR --before now":                            "--before needs --queue or --all-queues",
		"DIR --all-queues":                            "--below are required",
		"DIR --all-queues --all=false":                "--below are required",
		"DIR --all-queues --queue 0 --all":            "--queue and --all-queues exclude each other",
		"DIR --queue 0 --all --below 1":               "--below and --all exclude each other",
		"DIR --queue 0 --before now --below 1":        "--below and --before exclude each other",
		"DIR --all-queues --before 2199-01-01":        "is in the future",
		"DIR --all-queues --before soon":              "is not a time",
		"DIR --below 1 --admin-file x":                "require --broker",
		"DIR --below 1 --broker 127.0.0.1:0":          "give either a directory or --broker",
		"--below 1":                                   "or --node\nusage: warmlog trim DIR | --broker HOST:PORT",
		"--below 1 --broker=":                         "--broker must be one address",
		"--below 1 --broker 127.0.0.1:0 --wait 1s":    "--wait is for a directory",
		"--below 1 --broker 127.0.0.1:0 --dir DIR":    "give either a directory or --broker",
		"--below 1 --broker 127.0.0.1:0 --queue 0 -1": "unknown",
	} {
		words := strings.Fields("--topic orders " + strings.ReplaceAll(flags, "DIR", dir))
		wantTrimRefused(t, exitMisuse, want, words...)
	}
	for _, dryRun := range []string{"--dry-run=false", "--dry-run"} {
		wantTrimRefused(t, exitFailed, "it ends at 4", dir, dryRun, "--topic", "orders", "--all-queues", "--below", "5")
		wantTrimRefused(t, exitFailed, "bills has no queue", dir, dryRun, "--topic", "bills", "--all-queues", "--all")
		wantTrimRefused(t, exitFailed, "reserved", dir, dryRun, "--topic", warmlog.JournalTopic, "--below", "0")
	}
	if got := firstOffsets(t, dir); got != "[0 0 0]" {
		t.Errorf("the queues begin at %s", got)
	}
}

func TestDryRunOfTrimNamesGroupsAndChangesNoFile(t *testing.T) {
	dir := datedStore(t)
	s, err := warmlog.Open(dir, warmlog.Options{})
	storetest.Must(t, err)
	scheduler, err := schedule.Open(s, schedule.Options{})
	storetest.Must(t, err)
	workers, err := group.Open(scheduler, "workers", group.Options{})
	storetest.Must(t, err)
	for id, offset := range []int64{2, 3, 2} {
		storetest.Must(t, workers.Seek(t.Context(), "orders", int32(id), offset))
	}
	storetest.Must(t, scheduler.Close())
	storetest.Must(t, s.Close())
	offsets := filepath.Join(dir, "config", "consumerOffset.json")
	storetest.Must(t, os.MkdirAll(filepath.Dir(offsets), 0o755))
	const table = `{"offsetTable":{"orders@billing":{"0":4,"1":1},"other@audit":{"0":0}}}`
	storetest.Must(t, os.WriteFile(offsets, []byte(table), 0o644))

	before := storetest.Tree(t, dir)
	args := []string{"trim", dir, "--topic", "orders", "--all-queues", "--below", "3", "--dry-run"}
	wantText(t, good(t, args...), `would trim 3 messages: orders/0 would have the offsets 3 to 4
  group workers would lose 1 unread message
would trim 3 messages: orders/1 would have the offsets 3 to 3
  group billing would lose 2 unread messages
would trim 2 messages: orders/2 would have the offsets 2 to 2
  group billing would lose 2 unread messages
would trim 8 messages in 3 queues
`)
	first, _, _ := strings.Cut(good(t, append(args, "--json")...), "\n")
	wantText(t, first, `{"topic":"orders","queue":0,"trimmed":3,"minOffset":3,"maxOffset":4,"deletedSegments":0,`+
		`"dryRun":true,"unread":[{"group":"workers","messages":1}]}`)
	if !maps.Equal(before, storetest.Tree(t, dir)) {
		t.Error("a dry run has changed files")
	}
	storetest.Must(t, os.WriteFile(offsets, []byte("{"), 0o644))
	wantTrimRefused(t, exitGood, "not all groups are known", args[1:]...)
}

func TestFailedTrimNamesItsQueues(t *testing.T) {
	r := purge.Result{Queues: []purge.Queue{{ID: 3}, {ID: 5}}, Failed: []int32{0, 1, 2, 4, 6, 7}, Failure: "no space"}
	wantText(t, failureOf(&r).Error(),
		"no space; 6 of 8 queues not trimmed, or not confirmed: 0-2, 4, 6-7; the command is safe to repeat")
}
