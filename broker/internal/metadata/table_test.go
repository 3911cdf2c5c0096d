package metadata

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/node/catalog"
	"github.com/warmlog/warmlog/internal/testing/allocs"
)

// loadLarge returns saved tables with a number of topics and of groups.
func loadLarge(t *testing.T, dir string, entries int) *Tables {
	t.Helper()
	tables, _ := load(t, dir, 8<<20)
	for i := range entries {
		_, err := tables.EnsureRetryTopic(fmt.Sprint("old", i))
		must(t, err)
	}
	must(t, tables.Save())
	return tables
}

func TestNewEntryCostsTheSameInALargeTable(t *testing.T) {
	cost := func(entries int) (bytes int64) {
		meta := loadLarge(t, t.TempDir(), entries)
		for i := range 10 {
			name := fmt.Sprint("new", i)
			meta.Snapshot() // as the background work of a broker does
			bytes += allocs.InProcess(t, func() {
				_, err := meta.EnsureRetryTopic(name)
				must(t, errors.Join(err, meta.Draft().SetTopic(name, catalog.NewTopic(4))))
				type entry = catalog.Entry[tables.Topic]
				meta.PutTopics([]string{name}, 1, func(string, entry) (entry, bool) {
					return entry{Value: new(catalog.NewTopic(4)), Stamp: 1}, true
				})
				must(t, meta.Commit())
			}).Bytes
		}
		return bytes
	}
	if few, many := cost(200), cost(4000); many > 2*few {
		t.Errorf("new entries allocate %d bytes beside 200 others, and %d beside 4,000", few, many)
	}
}

func TestEntriesChangeDuringAMerge(t *testing.T) {
	meta, _ := load(t, t.TempDir(), 1<<20)
	_, _, queues := meta.Sizes()
	var during tables.DataVersion
	meta.EditTopics(func(c *tables.Configs[tables.Topic]) bool {
		for _, name := range []string{"Own", "Both"} {
			_, err := meta.EnsureTopic(name, 1)
			must(t, err)
		}
		revision, _ := meta.Revisions()
		during = revision.Version
		c.Set("Both", new(catalog.NewTopic(5)))
		c.Set("Other", new(catalog.NewTopic(3)))
		return true
	})
	now := meta.Snapshot().Topics
	for name, want := range map[string]int32{"Own": 1, "Both": 5, "Other": 3} {
		if topic, _ := meta.Topic(name); topic.ReadQueues != want || now.Table[name].ReadQueues != want {
			t.Errorf("topic %s is %+v, and %+v in a snapshot", name, topic, now.Table[name])
		}
	}
	if _, known := meta.TopicsSince(during); known || now.Version.Counter <= during.Counter {
		t.Errorf("the version was %v and is %v; the changes between them are known: %t", during, now.Version, known)
	}
	meta.DeleteTopic("Other")
	if _, _, got := meta.Sizes(); got != queues+6 {
		t.Errorf("%d queues, want %d", got, queues+6)
	}
}

func TestCommittedChangesSurviveACrash(t *testing.T) {
	for name, test := range map[string]struct {
		afterCrash func(t *testing.T, config string)
		want       string // queues of A, B and %RETRY%old0
	}{
		"whole file": {func(*testing.T, string) {}, "[2 3 0]"},
		"torn last line": {func(t *testing.T, config string) {
			path := filepath.Join(config, "warmlogChanges")
			info, err := os.Stat(path)
			must(t, err)
			must(t, os.Truncate(path, info.Size()-10))
		}, "[2 0 1]"},
		"corrupt": {func(t *testing.T, config string) {
			path := filepath.Join(config, "warmlogChanges")
			text, err := os.ReadFile(path)
			must(t, err)
			flipped := bytes.Replace(text, []byte(`readQueueNums\":3`), []byte(`readQueueNums\":7`), 1)
			must(t, os.WriteFile(path, flipped, 0o644))
		}, "[2 0 1]"},
		"changed by another program": {func(t *testing.T, config string) {
			path := filepath.Join(config, "topics.json")
			topics, _, err := tables.LoadTopics(path)
			must(t, err)
			topics.Set("A", new(catalog.NewTopic(7)))
			topics.Version.Timestamp += 3600_000
			must(t, os.WriteFile(path, topics.Encode(), 0o644))
		}, "[7 0 1]"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			config := filepath.Join(dir, "config")
			meta := loadLarge(t, dir, 200)
			saved, err := os.ReadFile(filepath.Join(config, "topics.json"))
			must(t, err)
			_, err = meta.EnsureGroup("g")
			must(t, errors.Join(err, meta.SetTopic("A", catalog.NewTopic(2)), meta.Commit()))
			meta.DeleteTopic("%RETRY%old0")
			must(t, errors.Join(meta.SetTopic("B", catalog.NewTopic(3)), meta.Commit()))
			if now, err := os.ReadFile(filepath.Join(config, "topics.json")); err != nil || !bytes.Equal(now, saved) {
				t.Errorf("a commit has rewritten the table, error %v", err)
			}
			meta.Close()
			test.afterCrash(t, config)

			meta, _ = load(t, dir, 8<<20)
			topics := meta.Snapshot().Topics.Table
			got := fmt.Sprint([]int32{topics["A"].ReadQueues, topics["B"].ReadQueues, topics["%RETRY%old0"].ReadQueues})
			if got != test.want || !meta.IsInitialGroup("g") {
				t.Errorf("queues %s, want %s; the group exists: %t", got, test.want, meta.IsInitialGroup("g"))
			}
			must(t, meta.Save())
			if _, err := os.Stat(filepath.Join(config, "warmlogChanges")); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("the file of changes after a save: %v", err)
			}
		})
	}
}

// A save takes its snapshot between two changes, and ends after both were committed.
func TestSaveKeepsLaterChanges(t *testing.T) {
	dir := t.TempDir()
	meta := loadLarge(t, dir, 200)
	must(t, meta.SetTopic("Before", catalog.NewTopic(1)))
	text, _, versions := meta.encode()
	must(t, errors.Join(meta.SetTopic("After", catalog.NewTopic(1)), meta.Commit()))
	must(t, meta.files.topics.Save(text))
	must(t, meta.changes.trim(map[string]tables.DataVersion{TopicsTable: versions[0], GroupsTable: versions[1]}))
	must(t, errors.Join(meta.SetTopic("Last", catalog.NewTopic(1)), meta.Commit()))
	meta.Close()

	meta, _ = load(t, dir, 8<<20)
	for _, name := range []string{"Before", "After", "Last"} {
		if _, exists := meta.Topic(name); !exists {
			t.Errorf("topic %s is lost", name)
		}
	}
}

func TestWithoutAutomaticGroupsOnlyThoseOfRocketMQAreCreated(t *testing.T) {
	meta, _ := load(t, t.TempDir(), 1<<20)
	meta.o.NoAutoGroups = func() bool { return true }
	must(t, meta.UpdateGroup("configured", func(*tables.Group, bool) bool { return true }))
	for _, name := range []string{"configured", "TOOLS_CONSUMER", "CID_RMQ_SYS_TRANS"} {
		_, err := meta.EnsureRetryTopic(name)
		must(t, err)
	}
	if _, err := meta.EnsureRetryTopic("new"); !strings.Contains(fmt.Sprint(err), "updateSubGroup") {
		t.Errorf("error %v", err)
	}
}
