package offsets

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/allocs"
)

// Encode returns the whole table for the other nodes.
func (t *Table) Encode() []byte {
	text, _ := t.EncodeBase()
	return text
}

// loadLarge returns a table with the group billing at 1, and so many other groups.
func loadLarge(t *testing.T, groups int) (*Table, *fakeLog) {
	log := &fakeLog{epochStarts: []int64{0}, visible: 20}
	table := load(t, t.TempDir(), log)
	table.options.MaxBytes = 8 << 20
	for i := range groups {
		must(t, table.Commit(Position{Topic: "other", Group: fmt.Sprint("other-", i)}, 1))
	}
	must(t, table.Commit(billing, 1))
	return table, log
}

func TestNewGroupIsSentWithoutTheOthers(t *testing.T) {
	table, _ := loadLarge(t, 4000)
	whole, base := table.EncodeBase()
	newcomer := Position{Topic: "orders", Group: "new"}
	must(t, table.Begin(newcomer, 3))
	table.EncodeChanges(&base) // a later version replaces this one before it is sent
	must(t, table.Commit(billing, 7))
	changes := table.EncodeChanges(&base)
	if len(changes) == 0 || len(changes) > 500 {
		t.Fatalf("two changes take %d bytes, and the table %d", len(changes), len(whole))
	}

	other, _ := loadLarge(t, 0)
	must(t, other.Merge("a"+ChangesSuffix, changes)) // small documents overtake large ones
	must(t, other.Merge("a", whole))
	must(t, other.Merge("a"+ChangesSuffix, []byte(NoChanges)))
	offsetIs(t, other, 7)
	if offset, _ := other.Offset(newcomer); offset != 3 {
		t.Errorf("the new group is at %d", offset)
	}
}

func TestWholeTableIsSentIfChangesCannotReplaceIt(t *testing.T) {
	const groups = 400
	for name, change := range map[string]func(*Table, *fakeLog, *Base){
		"deletion":  func(table *Table, _ *fakeLog, _ *Base) { table.Current().DeleteGroup(billing.Group) },
		"new epoch": func(_ *Table, log *fakeLog, _ *Base) { log.epochStarts = []int64{0, 20} },
		"flush":     func(table *Table, _ *fakeLog, _ *Base) { table.RequestFlush() },
		"age":       func(_ *Table, _ *fakeLog, b *Base) { b.changed = time.Now().Add(-maxChangesAge) },
		"most groups": func(table *Table, _ *fakeLog, _ *Base) {
			for i := range groups * 2 / 3 {
				must(t, table.Commit(Position{Topic: "other", Group: fmt.Sprint("other-", i)}, 2))
			}
		},
		"as many bytes as the table": func(table *Table, _ *fakeLog, b *Base) {
			for range groups {
				table.EncodeChanges(b)
			}
		},
	} {
		table, log := loadLarge(t, groups)
		_, base := table.EncodeBase()
		must(t, table.Commit(billing, 2))
		if table.EncodeChanges(&base) == nil {
			t.Fatal("one commit needs the whole table")
		}
		if change(table, log, &base); table.EncodeChanges(&base) != nil {
			t.Errorf("%s: only changes are sent", name)
		}
	}
}

func TestChangesShowThatAConsumerHasFollowedAReset(t *testing.T) {
	table, _ := loadLarge(t, 400)
	other, _ := loadLarge(t, 0)
	must(t, table.Reset(billing, 5))
	whole, base := table.EncodeBase()
	must(t, other.Merge("a", whole))
	resume(table, 5)
	if other.Agrees("a", billing) {
		t.Fatal("the nodes agree before the consumer has followed")
	}
	must(t, other.Merge("a"+ChangesSuffix, table.EncodeChanges(&base)))
	if !other.Agrees("a", billing) {
		t.Error("the changes do not count")
	}
	must(t, table.Reset(billing, 2))
	if must(t, other.Merge("a", table.Encode())); other.Agrees("a", billing) {
		t.Error("the changes of a former base still count")
	}
}

func TestChangesAfterAnAbandonedDeletionDoNotCount(t *testing.T) {
	old, _ := loadLarge(t, 400)
	old.Current().DeleteGroup(billing.Group)
	_, base := old.EncodeBase()
	must(t, old.Commit(billing, 9))
	next := load(t, t.TempDir(), &fakeLog{epochStarts: []int64{0, 20}, visible: 20})
	next.Current().Passed(billing, 7)
	must(t, next.Commit(billing, 7))
	must(t, next.Merge("old"+ChangesSuffix, old.EncodeChanges(&base)))
	offsetIs(t, next, 7)
}

func TestPeriodicSaveEncodesOnlyAChangedTable(t *testing.T) {
	table, _ := loadLarge(t, 400)
	must(t, table.SaveIfChanged())
	if count := allocs.PerCall(t, func() { must(t, table.SaveIfChanged()) }); count.Objects > 40 {
		t.Errorf("the save of an unchanged table has %v allocations", count)
	}
	must(t, table.Commit(billing, 19))
	must(t, table.SaveIfChanged())
	if text, err := os.ReadFile(filePath(table.options.Dir)); !strings.Contains(string(text), "{0:19}") {
		t.Errorf("the file lacks the commit; error: %v", err)
	}
}
