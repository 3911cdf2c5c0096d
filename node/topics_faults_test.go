package node_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/offline"
	"github.com/warmlog/warmlog/replication"
)

// filler is the topic that pushesOut appends to.
var filler = node.Topic{Name: "other", Queues: 1}

func (m *member) topicsFile() string { return layout.Store(m.dir).Topics() }

func (m *member) losesTopicsFile() {
	m.t.Helper()
	storetest.Must(m.t, os.Remove(m.topicsFile()))
	if err := os.Remove(m.topicsFile() + ".bak"); !errors.Is(err, fs.ErrNotExist) {
		storetest.Must(m.t, err)
	}
}

// overwrite replaces a byte in the first file of a directory of the store.
func (m *member) overwrite(dir string, at int64, value byte) {
	m.t.Helper()
	f, err := os.OpenFile(filepath.Join(m.dir, dir, strings.Repeat("0", 20)), os.O_WRONLY, 0)
	storetest.Must(m.t, err)
	_, err = f.WriteAt([]byte{value}, at)
	storetest.Must(m.t, errors.Join(err, f.Close()))
}

func (m *member) doubtsLimits() bool {
	isDoubt := func(c warmlog.Condition) bool { return c.Name == warmlog.AgesUnknown }
	return slices.ContainsFunc(m.Store().Stats().Conditions, isDoubt)
}

// outlivesItsRecord creates the topic at a master with small limits, and deletes the segment with that record.
func (m *member) outlivesItsRecord(slaves ...*member) {
	m.t.Helper()
	m.create(described)
	m.pushesOut(slaves...)
	if first, _, err := m.Store().QueueBounds(m.t.Context(), warmlog.JournalTopic, work.SettingsQueue); first != 1 {
		m.t.Fatalf("the records of topics begin at %d: %v", first, err)
	}
}

func TestAbandonedChangesOfTopicsAreTakenBack(t *testing.T) {
	bubble.Each(t, map[string]func(*member){
		"a creation": func(m *member) { m.create(node.Topic{Name: "abandoned"}) },
		"two changes": func(m *member) {
			m.changeTopic(topic, func(t *node.Topic) { t.MaxMessages = 1 })
			m.changeTopic(topic, func(t *node.Topic) { t.MaxMessages, t.Queues = 2, 9 })
		},
		"a deletion": func(m *member) { storetest.Must(m.t, m.DeleteTopic(m.t.Context(), topic)) },
	}, func(t *testing.T, abandon func(*member)) {
		a, b := openPair(t)
		a.create(described)
		a.put(0, "kept", 9)
		b.follows(a)
		b.close()
		abandon(a)
		a.close()
		b.open().dropsDocuments()
		storetest.Must(t, b.Promote(t.Context(), true))
		a.rejoin(b)
		a.lists(described)
		if text, err := os.ReadFile(a.topicsFile()); err != nil || strings.Contains(string(text), "abandoned") {
			t.Errorf("the file is %s: %v", text, err)
		}
		time.Sleep(exchange)
		b.lists(described)
		a.close()
		a.open().lists(described)
		a.holds(0, 9)
	})
}

// dropsDocuments keeps the table of a node from the others, so that they have to rely on their logs.
func (m *member) dropsDocuments() {
	d := replication.Document{Name: "about/topics", Version: 1 << 62, Data: []byte(`{"next":-1}`)}
	m.Replication().SetDocument(d)
}

func TestNodeWithoutTheRecordsGetsTheTopics(t *testing.T) {
	bubble.Each(t, map[string]func(a *member) (late *member){
		"a new slave": func(a *member) *member {
			a.outlivesItsRecord()
			return a.newSlave("b", smallSegments)
		},
		"a new slave that leaves out the beginning": func(a *member) *member {
			a.create(described)
			storetest.Must(a.t, a.Store().SetRetention(warmlog.Retention{}))
			a.pushesOut()
			return a.newSlave("b", smallSegments, keeping(1))
		},
		"a slave that starts over": func(a *member) *member {
			b := a.newSlave("b", smallSegments, keeping(1)).open()
			a.create(node.Topic{Name: "deleted"})
			b.follows(a)
			b.close()
			storetest.Must(a.t, a.DeleteTopic(a.t.Context(), "deleted"))
			a.create(described)
			a.pushesOut()
			return b
		},
		"a slave that has lost its file": func(a *member) *member {
			b := a.newSlave("b", smallSegments, keeping(1)).open()
			a.outlivesItsRecord(b)
			b.retains()
			b.close()
			b.losesTopicsFile()
			return b
		},
	}, func(t *testing.T, prepare func(*member) *member) {
		a := newMember(t, "a", smallSegments, keeping(1)).open()
		b := prepare(a)
		later := node.Topic{Name: "later", Queues: 2}
		a.create(later)
		b.open().follows(a)
		time.Sleep(time.Second)
		crashed := newMember(t, "c", smallSegments) // no reader has asked the slave
		storetest.Must(t, b.Store().Snapshot(t.Context(), crashed.dir))
		crashed.open().lists(later, described, filler)
		if b.lists(later, described, filler); b.doubtsLimits() || crashed.doubtsLimits() {
			t.Errorf("conditions: %v", b.Store().Stats().Conditions)
		}
	})
}

func TestMasterThatHasLostItsFileGetsTheTopicsFromASlave(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t, smallSegments, keeping(1))
		a.outlivesItsRecord(b)
		b.close()
		a.close()
		a.losesTopicsFile()
		a.open().create(node.Topic{Name: "later"})
		if !a.doubtsLimits() {
			t.Error("the master trusts its table")
		}
		b.open().follows(a)
		time.Sleep(exchange)
		for _, m := range []*member{a, b} {
			m.lists(node.Topic{Name: "later", Queues: 1}, described, filler)
		}
		if _, err := os.Stat(layout.Store(a.dir).AgesUnknown()); a.doubtsLimits() || err == nil {
			t.Errorf("the doubt lasts: %v", a.Store().Stats().Conditions)
		}
	})
}

func TestLostTopicsLetNothingExpireUntilAnOperatorAgrees(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a", smallSegments, keeping(1)).open()
		m.outlivesItsRecord()
		m.put(0, "long-lived", 100)
		m.close()
		m.losesTopicsFile()
		m.options.Store.Retention = warmlog.Retention{MaxAge: time.Minute}
		m.open()
		time.Sleep(3 * time.Minute)
		if m.holds(0, 100); !m.doubtsLimits() {
			t.Fatal("the node trusts its table")
		}
		storetest.Must(t, os.Remove(layout.Store(m.dir).AgesUnknown()))
		time.Sleep(time.Minute)
		m.holds(100, 100)
		m.close()
		if m.open().retains(); m.doubtsLimits() {
			t.Error("the doubt is back after a restart")
		}
	})
}

func TestOutdatedFileOfTopicsIsCompletedFromTheLog(t *testing.T) {
	bubble.Each(t, map[string]func(*member){
		"missing": (*member).losesTopicsFile,
		"torn":    func(m *member) { storetest.Must(m.t, os.Truncate(m.topicsFile(), 40)) },
		"older":   func(m *member) { storetest.Must(m.t, os.Rename(m.topicsFile()+".bak", m.topicsFile())) },
	}, func(t *testing.T, spoil func(*member)) {
		m := newMember(t, "a").open()
		m.create(node.Topic{Name: topic}, node.Topic{Name: "deleted"})
		m.close()
		m.open().create()
		m.changeTopic(topic, func(t *node.Topic) { *t = described })
		storetest.Must(t, m.DeleteTopic(t.Context(), "deleted"))
		m.close()
		spoil(m)
		m.open().lists(described)
	})
}

func TestCorruptChangeOfATopicIsADoubtUntilItIsRepaired(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t)
		a.create(node.Topic{Name: topic, MaxMessages: 1})
		a.changeTopic(topic, func(t *node.Topic) { *t = described })
		a.put(0, "kept", 9)
		physical, _, err := a.Store().Locate(t.Context(), warmlog.JournalTopic, work.SettingsQueue, 1)
		storetest.Must(t, err)
		b.follows(a)
		b.close()
		a.close()
		a.losesTopicsFile()
		a.overwrite("commitlog", physical+120, '!')

		a.open().create()
		a.retains()
		if a.holds(0, 9); !a.doubtsLimits() {
			t.Error("the master trusts its table")
		}
		a.changeTopic(topic, func(t *node.Topic) { t.MaxMessages = 5000 }) // the limit of 1 has hidden nothing
		a.holds(0, 9)
		b.open().follows(a)
		waitfor.True(t, "the end of the doubt", func() bool { return !a.doubtsLimits() })
		b.follows(a)
		for _, m := range []*member{a, b} {
			m.lists(node.Topic{Name: topic, Queues: 1, MaxMessages: 5000})
		}
	})
}

func TestSlaveThatMayHaveMissedALongerAgeDeletesNothing(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		aging := func(m *member) { m.options.Store.Retention.MaxAge = time.Minute }
		a, b := openPair(t, smallSegments, aging)
		a.create(node.Topic{Name: topic})
		a.fill("kept", filled)
		b.follows(a)
		b.close()
		a.changeTopic(topic, func(t *node.Topic) { t.MaxAge = node.Forever })
		a.close()
		b.open()
		time.Sleep(3 * time.Minute)
		if b.holds(0, filled); !b.doubtsLimits() {
			t.Error("the slave trusts its table")
		}
		a.open()
		b.follows(a)
		time.Sleep(time.Minute)
		if b.holds(0, filled); b.doubtsLimits() {
			t.Error("the doubt lasts")
		}
	})
}

func TestNewMasterThatHidesALongerAgeDeletesNothing(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t, smallSegments, synchronous, func(m *member) {
			m.options.Store.Durability, m.options.Store.Retention.MaxAge = warmlog.Flushed, time.Minute
		})
		a.create(node.Topic{Name: topic})
		a.fill("kept", filled)
		a.changeTopic(topic, func(t *node.Topic) { t.MaxAge = node.Forever })
		a.machine.SetFault(b.machine, memnet.Fault{Cut: memnet.Stalled}) // before the high watermark arrives
		storetest.Must(t, b.Promote(t.Context(), true))
		if hidden, err := b.Topic(t.Context(), topic); hidden.MaxAge != 0 || err != nil {
			t.Fatalf("the new master shows %+v: %v", hidden, err)
		}
		time.Sleep(3 * time.Minute)
		b.holds(0, filled)
	})
}

func TestRunningSlaveThatStartsOverTakesTheDocumentAgain(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a := newMember(t, "a", smallSegments, keeping(1)).open()
		a.outlivesItsRecord()
		b := a.newSlave("b", smallSegments, keeping(1)).open()
		b.follows(a)
		time.Sleep(exchange)
		b.lists(described, filler)
		a.machine.SetFault(b.machine, memnet.Fault{Cut: memnet.Stalled})
		b.losesMaster()
		a.pushesOut()
		storetest.Must(t, parts.Of(b.Store()).StartOver(t.Context()))
		time.Sleep(exchange) // the slave looks at its empty log
		a.machine.SetFault(b.machine, memnet.Fault{})
		b.follows(a)
		time.Sleep(exchange)
		if b.retains(); b.doubtsLimits() {
			t.Errorf("conditions: %v", b.Store().Stats().Conditions)
		}
	})
}

func TestDocumentOfAFormerMasterIsReplaced(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t)
		a.create(described)
		b.follows(a)
		abandoned := `{"next":0}` + "\n" + `{"topicConfigTable":{"abandoned":{}}}`
		d := replication.Document{Name: "about/topics", Data: []byte(abandoned)}
		b.Replication().SetDocument(d)
		time.Sleep(exchange)
		a.lists(described)
		b.lists(described)
	})
}

func TestNodeWithoutTopicsLeavesAForeignFileAlone(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		const own = `["the user's own file"]`
		m := newMember(t, "a", smallSegments, keeping(1))
		storetest.Must(t, os.MkdirAll(filepath.Dir(m.topicsFile()), 0o755))
		storetest.Must(t, os.WriteFile(m.topicsFile(), []byte(own), 0o644))
		m.open().fill("first", 1)
		m.pushesOut()
		storetest.Must(t, m.DeleteTopic(t.Context(), topic))
		if err := m.CreateTopic(t.Context(), described); err == nil || !strings.Contains(err.Error(), "topics.json") {
			t.Errorf("creating a topic: %v", err)
		}
		m.close()
		if text, err := os.ReadFile(m.topicsFile()); string(text) != own {
			t.Errorf("the file is %s: %v", text, err)
		}
	})
}

func TestUnusedCatalogueHasNoFileAndNoDocument(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t, smallSegments, keeping(1))
		a.pushesOut(b)
		storetest.Must(t, a.DeleteTopic(t.Context(), filler.Name))
		time.Sleep(time.Minute)
		a.lists()
		for _, m := range []*member{a, b} {
			_, hasDocument := m.Replication().Document("about/topics")
			m.close()
			if _, err := os.Stat(m.topicsFile()); err == nil || hasDocument {
				t.Errorf("the file: %v; a document: %t", err, hasDocument)
			}
		}
	})
}

func TestRestoredArchiveHasTheTopics(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		p := fillArchived(t)
		p.master.changeTopic(topic, func(t *node.Topic) { *t = described })
		p.settle().master.close()
		restored := newMember(t, "c", smallSegments)
		_, err := offline.RestoreArchive(t.Context(), p.master.bucket(), restored.dir, offline.RestoreOptions{})
		storetest.Must(t, err)
		restored.options.Store.Archive.Bucket, restored.options.Store.QueueFileSize = p.master.bucket(), 0
		restored.open().create(filler)
		slave := restored.newSlave("d", smallSegments).open()
		slave.follows(restored)
		time.Sleep(exchange)
		restored.lists(described, filler)
		slave.lists(described, filler)
	})
}
