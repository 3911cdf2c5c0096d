package main

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/offline"
)

const nodeSegment = 1 << 16

// nodeState is a state that a node keeps in records and in a file.
type nodeState struct {
	change func(t *testing.T, n *node.Node, value int32)
	want   func(t *testing.T, n *node.Node, value int32)
}

var nodeStates = map[string]nodeState{"commit": {commitOffset, wantOffset}, "topic": {setQueues, wantQueues}}

func commitOffset(t *testing.T, n *node.Node, offset int32) {
	t.Helper()
	storetest.Must(t, n.Commit("orders", "billing", 0, int64(offset)))
	storetest.Must(t, n.FlushOffsets(t.Context()))
}

func wantOffset(t *testing.T, n *node.Node, want int32) {
	t.Helper()
	got, ok, err := n.Offset(t.Context(), "orders", "billing", 0)
	storetest.Must(t, err)
	if got != int64(want) || !ok {
		t.Errorf("the offset is %d, %t; want %d", got, ok, want)
	}
}

func setQueues(t *testing.T, n *node.Node, queues int32) {
	t.Helper()
	storetest.Must(t, n.ChangeTopic(t.Context(), "orders", func(topic *node.Topic) error {
		topic.Queues = queues
		return nil
	}))
}

func wantQueues(t *testing.T, n *node.Node, want int32) {
	t.Helper()
	if got, err := n.Topic(t.Context(), "orders"); err != nil || got.Queues != want {
		t.Errorf("the topic is %+v, %v; want %d queues", got, err, want)
	}
}

// withNode runs a node that deletes no segment, and saves its offsets only when it closes.
func withNode(t *testing.T, dir string, use func(*node.Node)) {
	t.Helper()
	store := warmlog.Options{SegmentSize: nodeSegment, PauseRetention: true}
	n, err := node.Open(t.Context(), dir, node.Options{SaveInterval: time.Hour, Store: store})
	storetest.Must(t, err)
	defer func() { storetest.Must(t, n.Close()) }()
	use(n)
}

// killedNode returns the store of a killed node with 400 messages. The state has the value 7, but only in a record of
// the second segment. With hasFile, its file has an earlier value.
func killedNode(t *testing.T, state nodeState, hasFile bool) (killed string) {
	t.Helper()
	dir := t.TempDir()
	withNode(t, dir, func(n *node.Node) {
		storetest.Append(t, n.Store(), "orders", 0, 0, 10)
		if hasFile {
			state.change(t, n, 3)
		}
	})
	earlier := t.TempDir()
	storetest.Must(t, os.CopyFS(earlier, os.DirFS(layout.Store(dir).Config())))
	withNode(t, dir, func(n *node.Node) {
		for i := range int64(390) {
			if i == 80 {
				state.change(t, n, 7)
			}
			_, err := n.Append(t.Context(), storetest.Message("orders", 0, 10+i, 1000))
			storetest.Must(t, err)
		}
		killed = storetest.CopyRunning(t, dir)
	})
	config := layout.Store(killed).Config()
	storetest.Must(t, os.RemoveAll(config)) // the node can save its topics at any time
	if hasFile {
		storetest.Must(t, os.CopyFS(config, os.DirFS(earlier)))
	}
	return killed
}

// eachKilledNode runs a test for each state, with and without its file.
func eachKilledNode(t *testing.T, test func(t *testing.T, dir string, state nodeState)) {
	t.Helper()
	storetest.Each(t, nodeStates, func(t *testing.T, state nodeState) {
		storetest.Each(t, map[string]bool{"old file": true, "no file": false}, func(t *testing.T, hasFile bool) {
			test(t, killedNode(t, state, hasFile), state)
		})
	})
}

func TestTrimSavesTheStatesOfAKilledNode(t *testing.T) {
	t.Parallel()
	eachKilledNode(t, func(t *testing.T, dir string, state nodeState) {
		got := lines[trimJSON](t, good(t, "trim", dir, "--topic", "orders", "--below", "350", "--json"))[0]
		if got.DeletedSegments < 5 {
			t.Errorf("trim has not freed the disk: %+v", got)
		}
		withNode(t, dir, func(n *node.Node) { state.want(t, n, 7) })
	})
}

// Open starts a check of retention, which would find the trimmed segments while the messages are appended.
func TestAppendKeepsTheStatesOfAKilledNode(t *testing.T) {
	t.Parallel()
	eachKilledNode(t, func(t *testing.T, dir string, state nodeState) {
		s, err := warmlog.Open(dir, warmlog.Options{PauseRetention: true})
		storetest.Must(t, err)
		storetest.Must(t, errors.Join(s.Trim(t.Context(), "orders", 0, 350), s.Close()))
		fillTopic(t, dir, "audit", 1000)
		withNode(t, dir, func(n *node.Node) { state.want(t, n, 7) })
	})
}

func TestAppendDeletesTrimmedSegmentsWithoutANode(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	fillTopic(t, dir, "orders", 150)
	s, err := warmlog.Open(dir, warmlog.Options{PauseRetention: true})
	storetest.Must(t, err)
	storetest.Must(t, errors.Join(s.Trim(t.Context(), "orders", 0, 140), s.Close()))
	first := filepath.Join(layout.Store(dir).CommitLog(), strings.Repeat("0", 20))
	_, err = os.Stat(first)
	storetest.Must(t, err)

	input, lines := io.Pipe()
	exited := make(chan int)
	go func() {
		exited <- run(t.Context(), []string{"append", dir, "--topic", "audit"}, input, io.Discard, io.Discard)
	}()
	defer func() {
		storetest.Must(t, lines.Close())
		if code := <-exited; code != exitGood {
			t.Errorf("append exits with %d", code)
		}
	}()
	storetest.Await(t, "the first segment is deleted", func() bool {
		_, err := os.Stat(first)
		return errors.Is(err, fs.ErrNotExist)
	})
}

func TestTrimWritesNoTablesWithoutANode(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	fillTopic(t, dir, "orders", 150)
	good(t, "trim", dir, "--topic", "orders", "--below", "140")
	for _, path := range []string{layout.Store(dir).Offsets(), layout.Store(dir).Topics()} {
		if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: %v, want no such file", path, err)
		}
	}
}

func TestTrimKeepsTheRecordsOfAnUnreadableFile(t *testing.T) {
	t.Parallel()
	dir := killedNode(t, nodeStates["commit"], true)
	writeTable(t, dir, "consumerOffset.json", `{"offsetTable": edited}`)
	out, errOut, code := tool(t, "trim", dir, "--topic", "orders", "--below", "350")
	if code != exitGood || !strings.Contains(errOut, "consumerOffset.json") {
		t.Errorf("exit %d: %s%s", code, out, errOut)
	}
	storetest.Must(t, os.RemoveAll(layout.Store(dir).Config()))
	withNode(t, dir, func(n *node.Node) { wantOffset(t, n, 7) })
}

func TestInspectShowsTheCommitsInTheLog(t *testing.T) {
	t.Parallel()
	dir := killedNode(t, nodeStates["commit"], true)
	before := storetest.Tree(t, dir)
	want := []offline.GroupInfo{{Group: "billing", Topic: "orders", Offset: 7}}
	if got := inspected(t, dir).Groups; !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if !maps.Equal(before, storetest.Tree(t, dir)) {
		t.Error("files have changed")
	}
}
