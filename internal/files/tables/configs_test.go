package tables_test

import (
	"fmt"
	"maps"
	"reflect"
	"testing"

	"github.com/warmlog/warmlog/internal/files/tables"
	"pgregory.net/rapid"
)

// exchanged merges tables until none of them is newer than another.
func exchanged(all ...*tables.Topics) {
	for news := true; news; {
		news = false
		for _, to := range all {
			for _, from := range all {
				changed, _ := to.Merge(from.Configs)
				news = news || changed
			}
		}
	}
}

// A master lost its table or has an old copy of it: topics that were created since return from the slave, in their last
// state, and those that were deleted do not.
func TestOldTableRemovesNothing(t *testing.T) {
	var master, slave tables.Topics
	orders := tables.Topic{ReadQueues: 4}
	master.Set("Deleted", &orders)
	old := master
	orders.ReadQueues = 8
	master.Set("Orders", &orders)
	master.Set("Deleted", nil)
	exchanged(&master, &slave)
	want := map[string]tables.Topic{"Orders": orders}
	for name, restarted := range map[string]tables.Topics{"old": old, "lost": {}} {
		restarted.Restore("Orders", tables.Topic{ReadQueues: 1})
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
		all := []*tables.Topics{{}, {}, {}}
		last := map[string]tables.Topic{} // by name; changes are made at tables that have the last state
		for i := range rapid.IntRange(1, 40).Draw(t, "steps") {
			at := rapid.SampledFrom(all).Draw(t, "table")
			name := fmt.Sprint("Topic", rapid.IntRange(0, 3).Draw(t, "topic"))
			topic := tables.Topic{ReadQueues: int32(i)}
			switch rapid.IntRange(0, 3).Draw(t, "step") {
			case 0:
				exchanged(all...)
				at.Set(name, &topic)
				last[name] = topic
			case 1:
				exchanged(all...)
				at.Set(name, nil)
				delete(last, name)
			case 2: // the file is lost, and the others have its content
				exchanged(all...)
				*at = tables.Topics{}
			case 3: // the file is written by RocketMQ
				exchanged(all...)
				at.Stamps = nil
			}
		}
		exchanged(all...)
		for _, one := range all {
			if !maps.EqualFunc(one.Table, last, func(a, b tables.Topic) bool { return a.ReadQueues == b.ReadQueues }) {
				t.Fatalf("%v, not %v", one.Table, last)
			}
			if _, newer := one.Merge(all[0].Configs); newer {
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
	for _, from := range []tables.Configs[tables.Topic]{
		{Table: map[string]tables.Topic{"Old": {}}, Version: tables.DataVersion{Timestamp: -1}},
		{Stamps: zeros},
	} {
		topics := tables.Topics{Configs: from}
		topics.Set("New", &tables.Topic{})
		if _, err := tables.ParseTopics("the saved table", topics.Encode()); err != nil {
			t.Error(err)
		}
	}
}
