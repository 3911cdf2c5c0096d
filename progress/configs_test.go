package progress_test

import (
	"fmt"
	"maps"
	"reflect"
	"testing"

	"github.com/warmlog/warmlog/progress"
	"pgregory.net/rapid"
)

// exchanged merges tables until none of them is newer than another.
func exchanged(tables ...*progress.Topics) {
	for news := true; news; {
		news = false
		for _, to := range tables {
			for _, from := range tables {
				changed, _ := to.Merge(from.Configs)
				news = news || changed
			}
		}
	}
}

// A master lost its table or has an old copy of it: topics that were created since return from the slave, in their last
// state, and those that were deleted do not.
func TestOldTableRemovesNothing(t *testing.T) {
	var master, slave progress.Topics
	orders := progress.Topic{ReadQueues: 4}
	master.Set("Deleted", &orders)
	old := master
	orders.ReadQueues = 8
	master.Set("Orders", &orders)
	master.Set("Deleted", nil)
	exchanged(&master, &slave)
	want := map[string]progress.Topic{"Orders": orders}
	for name, restarted := range map[string]progress.Topics{"old": old, "lost": {}} {
		restarted.Restore("Orders", progress.Topic{ReadQueues: 1})
		slave := slave
		exchanged(&restarted, &slave)
		if !reflect.DeepEqual(restarted.Table, want) || !reflect.DeepEqual(slave.Table, want) {
			t.Errorf("%s table: master %v, slave %v", name, restarted.Table, slave.Table)
		}
	}
}

// Tables that exchange their entries become equal, and have the last change of each entry, whatever was lost in between.
func TestMergedTablesAreEqual(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		tables := []*progress.Topics{{}, {}, {}}
		last := map[string]progress.Topic{} // by name; changes are made at tables that have the last state
		for i := range rapid.IntRange(1, 40).Draw(t, "steps") {
			at := rapid.SampledFrom(tables).Draw(t, "table")
			name := fmt.Sprint("Topic", rapid.IntRange(0, 3).Draw(t, "topic"))
			topic := progress.Topic{ReadQueues: int32(i)}
			switch rapid.IntRange(0, 3).Draw(t, "step") {
			case 0:
				exchanged(tables...)
				at.Set(name, &topic)
				last[name] = topic
			case 1:
				exchanged(tables...)
				at.Set(name, nil)
				delete(last, name)
			case 2: // the file is lost, and the others have its content
				exchanged(tables...)
				*at = progress.Topics{}
			case 3: // the file is written by RocketMQ
				exchanged(tables...)
				at.Stamps = nil
			}
		}
		exchanged(tables...)
		for _, one := range tables {
			if !maps.EqualFunc(one.Table, last, func(a, b progress.Topic) bool { return a.ReadQueues == b.ReadQueues }) {
				t.Fatalf("%v, not %v", one.Table, last)
			}
			if _, newer := one.Merge(tables[0].Configs); newer {
				t.Fatal("a table is newer than its equal")
			}
		}
	})
}

// A file or a master can have stamps and times that this package does not write.
func TestImplausibleStamps(t *testing.T) {
	zeros := map[string]int64{}
	for i := range 20_000 {
		zeros[fmt.Sprint(i)] = 0
	}
	for _, from := range []progress.Configs[progress.Topic]{
		{Table: map[string]progress.Topic{"Old": {}}, Version: progress.DataVersion{Timestamp: -1}},
		{Stamps: zeros},
	} {
		topics := progress.Topics{Configs: from}
		topics.Set("New", &progress.Topic{})
		if _, err := progress.ParseTopics("the saved table", topics.Encode()); err != nil {
			t.Error(err)
		}
	}
}
