package main

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/offline"
	"github.com/warmlog/warmlog/progress"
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

// retainAlone opens a store without its node, and calls retain with a limit that all but the last segments exceed.
func retainAlone(t *testing.T, dir string, role getmessage.Role) (deleted int64, isKept bool) {
	t.Helper()
	s, err := warmlog.Open(dir, warmlog.Options{Role: role, Retention: warmlog.Retention{MaxBytes: 2 * nodeSegment}})
	storetest.Must(t, err)
	defer func() { storetest.Must(t, s.Close()) }()
	return retain(t, s)
}

// retain applies the limits. It returns the number of segments that are gone, and whether kept-journal is set.
func retain(t *testing.T, s *warmlog.Store) (deleted int64, isKept bool) {
	t.Helper()
	_, err := s.Retain(t.Context())
	storetest.Must(t, err)
	begin, _ := s.Bounds()
	return begin / nodeSegment, storetest.Condition(s, warmlog.KeptJournal, layout.Store(s.Dir()).CommitLog()) != nil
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

func TestStoreWithoutItsNodeKeepsUnsavedRecords(t *testing.T) {
	t.Parallel()
	eachKilledNode(t, func(t *testing.T, dir string, state nodeState) {
		for _, role := range []getmessage.Role{getmessage.Master, getmessage.Slave} { // a master starts as a slave
			if deleted, isKept := retainAlone(t, dir, role); deleted != 1 || !isKept {
				t.Errorf("role %d: %d segments are deleted, want 1; kept-journal: %t", role, deleted, isKept)
			}
		}
		withNode(t, dir, func(n *node.Node) { state.want(t, n, 7) })
		if deleted, isKept := retainAlone(t, dir, getmessage.Master); deleted < 3 || isKept {
			t.Errorf("after the node has saved its files, %d segments are deleted; kept-journal: %t", deleted, isKept)
		}
	})
}

func TestStoreThatCopiesANodeKeepsNoRecords(t *testing.T) {
	t.Parallel()
	dir := killedNode(t, nodeStates["commit"], false)
	log, err := filepath.Glob(filepath.Join(layout.Store(dir).CommitLog(), "0*"))
	storetest.Must(t, err)
	slave, err := warmlog.Open(t.TempDir(), warmlog.Options{
		Role: getmessage.Slave, SegmentSize: nodeSegment, Retention: warmlog.Retention{MaxBytes: 2 * nodeSegment},
	})
	storetest.Must(t, err)
	defer func() { storetest.Must(t, slave.Close()) }()
	for i, path := range log[:6] {
		segment, err := os.ReadFile(path)
		storetest.Must(t, err)
		storetest.Must(t, slave.Replica().AppendRaw(t.Context(), int64(i)*nodeSegment, segment))
	}
	storetest.Must(t, slave.Dispatch(t.Context()))
	if deleted, isKept := retain(t, slave); deleted < 3 || isKept {
		t.Errorf("%d segments are deleted; kept-journal: %t", deleted, isKept)
	}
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

// Dispatch can lag behind the last commit, so the test needs many rounds.
func TestClosedNodeHasSavedAllItsRecords(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for round := range int32(storetest.Rounds(30)) {
		var end int64
		withNode(t, dir, func(n *node.Node) {
			storetest.Append(t, n.Store(), "orders", 0, int64(round), 1)
			commitOffset(t, n, round+1)
			_, end = n.Store().Bounds()
		})
		file, _, err := progress.LoadOffsets(layout.Store(dir).Offsets())
		storetest.Must(t, err)
		source, _ := positions.Of(progress.NewConsumers(nil)).SourceOf(file)
		if source == nil || source.Applied < end {
			t.Fatalf("the file has the source %+v, but the last commit ends at %d", source, end)
		}
	}
}
