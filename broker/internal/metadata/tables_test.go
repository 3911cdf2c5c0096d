package metadata

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/node/catalog"
	"github.com/warmlog/warmlog/message"
)

// load returns the tables of a directory, and the number of calls of Options.Changed.
func load(t *testing.T, dir string, maxBytes int) (*Tables, *int) {
	t.Helper()
	changes := new(int)
	tables := New(Options{
		Dir: dir, MaxBytes: maxBytes, Cluster: "c", BrokerName: "b", DelayLevels: 18,
		Changed:    func() { *changes++ },
		OwnsDelays: func() bool { return false },
	})
	must(t, tables.Load())
	return tables, changes
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestTablesSurviveARestart(t *testing.T) {
	dir := t.TempDir()
	tables, changes := load(t, dir, 1<<20)
	for range 2 {
		_, err := tables.EnsureRetryTopic("g")
		must(t, err)
		must(t, tables.SetTopic("T", catalog.NewTopic(4)))
	}
	if *changes != 3 || !tables.TakeUnsent() || tables.TakeUnsent() || tables.IsInitialGroup("g") {
		t.Errorf("%d changes, want 3 that are unsent once, and a new group", *changes)
	}
	tables.SetDelayed(2, 7)
	must(t, tables.Save())
	tables.Close()

	tables, _ = load(t, dir, 1<<20)
	for name, queues := range map[string]int32{"T": 4, "%RETRY%g": 1, "TBW102": 8, message.ScheduleTopic: 18, "c": 16} {
		if topic, _ := tables.Topic(name); topic.WriteQueues != queues {
			t.Errorf("topic %s: %+v, want %d queues", name, topic, queues)
		}
	}
	if !tables.IsInitialGroup("g") || tables.Delayed(2) != 7 {
		t.Errorf("loaded %+v", tables.Snapshot())
	}
}

func TestFilesAreWrittenOnlyBetweenLoadAndClose(t *testing.T) {
	dir := t.TempDir()
	closed, _ := load(t, dir, 1<<20)
	closed.Close()
	for state, tables := range map[string]*Tables{"not loaded": New(Options{Dir: dir}), "closed": closed} {
		for _, err := range []error{tables.Save(), tables.SaveConfigs()} {
			if !errors.Is(err, ErrClosed) {
				t.Errorf("%s: %v", state, err)
			}
		}
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) > 0 {
		t.Errorf("the directory contains %v, error %v", entries, err)
	}
}

func TestLostEntriesAreRestoredButNotDeletedGroups(t *testing.T) {
	meta, _ := load(t, t.TempDir(), 1<<20)
	_, err := meta.EnsureGroup("deleted")
	must(t, err)
	meta.DeleteGroup("deleted")
	consumers := tables.NewConsumers(nil)
	consumers.Commit("T", "lost", 0, 1)
	consumers.Commit("T", "deleted", 0, 1)
	meta.RestoreGroups(consumers.Offsets())
	if _, back := meta.Group("deleted"); back || !meta.IsInitialGroup("lost") {
		t.Errorf("groups %v", meta.Snapshot().Groups.Table)
	}
	restored := meta.RestoreTopics([]consumequeue.Named{{Topic: "T", ID: 2}, {Topic: "T"}, {Topic: "c", ID: 20}})
	if topic, _ := meta.Topic("T"); fmt.Sprint(restored) != "[T]" || topic.ReadQueues != 3 {
		t.Errorf("restored %v, with %+v", restored, topic)
	}
}

func TestGroupWithoutSettingsIsDeletedOnlyByEvidence(t *testing.T) {
	dir := t.TempDir()
	must(t, os.Mkdir(filepath.Join(dir, "config"), 0o755))
	ofRocketMQ := `{"subscriptionGroupTable":{"billing":{"groupName":"billing"}}}`
	must(t, os.WriteFile(filepath.Join(dir, "config", "subscriptionGroup.json"), []byte(ofRocketMQ), 0o644))
	meta, _ := load(t, dir, 1<<20)
	consumers := tables.NewConsumers(nil)
	consumers.Commit("T", "of-rocketmq", 0, 1)
	meta.RestoreGroups(consumers.Offsets())
	if !meta.IsDeletedGroup("unknown") {
		t.Error("a group that the table of RocketMQ lacks is not deleted")
	}
	meta.DeleteGroup("deleted") // from now on the table records deletions
	for name, want := range map[string]bool{"billing": false, "unknown": false, "of-rocketmq": true, "deleted": true} {
		if got := meta.IsDeletedGroup(name); got != want {
			t.Errorf("%s is deleted: %t, want %t", name, got, want)
		}
	}
}

func TestFullTablesRefuseNewEntries(t *testing.T) {
	const limit = 4000
	tables, _ := load(t, t.TempDir(), limit)
	if _, err := tables.EnsureTopic("wide", limit/queueBytes); !strings.Contains(fmt.Sprint(err), "the limit is 250") {
		t.Errorf("too many queues: %v", err)
	}
	var topicErr, groupErr error
	for i := range 100 {
		_, topicErr = tables.EnsureTopic(fmt.Sprint("t", i), 1)
		_, groupErr = tables.EnsureGroup(fmt.Sprint("g", i))
	}
	if !strings.Contains(fmt.Sprint(topicErr), "topics is full") ||
		!strings.Contains(fmt.Sprint(groupErr), "groups is full") {
		t.Fatalf("errors %v and %v", topicErr, groupErr)
	}
	now := tables.Snapshot()
	if size := max(len(now.Topics.Encode()), len(now.Groups.Encode())); size > limit {
		t.Errorf("a table has %d bytes", size)
	}
	tables.DeleteGroup("g0")
	must(t, tables.Save())
	_, err := tables.EnsureGroup("new")
	must(t, err)
}

func TestUpdateOfAGroupLeavesSnapshotsAlone(t *testing.T) {
	meta, changes := load(t, t.TempDir(), 1<<20)
	increment := func(g *tables.Group, exists bool) bool {
		g.RetryQueues++
		return exists
	}
	must(t, meta.UpdateGroup("g", increment))
	if _, exists := meta.Group("g"); exists || *changes != 0 {
		t.Fatal("a declined update has created the group")
	}
	_, err := meta.EnsureGroup("g")
	must(t, err)
	before := meta.Snapshot()
	must(t, meta.UpdateGroup("g", increment))
	if g, _ := meta.Group("g"); g.RetryQueues != 2 || before.Groups.Table["g"].RetryQueues != 1 {
		t.Errorf("the group is %+v, and was %+v", g, before.Groups.Table["g"])
	}
}

func TestMergeExchangesTopicsAndFollowsDelays(t *testing.T) {
	own, changes := load(t, t.TempDir(), 1<<20)
	other, _ := load(t, t.TempDir(), 1<<20)
	must(t, own.SetTopic("A", catalog.NewTopic(1)))
	must(t, other.SetTopic("B", catalog.NewTopic(1)))
	other.SetDelayed(1, 5)
	theirs := other.Snapshot()
	own.TakeUnsent()

	merged, err := own.Merge(TopicsTable, theirs.Topics.Encode(), false)
	must(t, err)
	if _, ok := own.Topic("B"); !ok || merged != (Merged{true, true}) || !own.TakeUnsent() || *changes != 1 {
		t.Errorf("result %+v after %d changes, topics %v", merged, *changes, own.Snapshot().Topics.Table)
	}
	for _, step := range []struct {
		owns bool
		want int64
	}{{true, 0}, {false, 5}} {
		own.o.OwnsDelays = func() bool { return step.owns }
		_, err := own.Merge(DelaysTable, theirs.Delays.Encode(), false)
		if got := own.Delayed(1); err != nil || got != step.want {
			t.Errorf("%+v: offset %d, error %v", step, got, err)
		}
	}
	if _, err := own.Merge(GroupsTable, []byte("{"), false); err == nil {
		t.Error("malformed groups are accepted")
	}
}

func TestChangesOfAttributes(t *testing.T) {
	old := map[string]string{"reserve.time": "1"}
	for changes, want := range map[string]string{
		"+message.type=FIFO,-reserve.time": "map[message.type:FIFO] <nil>",
		"reserve.time=2":                   "must be +name=value or -name",
		"+queue.type=SimpleCQ":             "can only be set when a topic is created",
		"+message.type=MIXED":              "does not support",
		"+reserve.time=-2":                 "must be an integer",
	} {
		if got := fmt.Sprint(ChangeAttributes(old, changes)); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", changes, got, want)
		}
	}
}
