package node_test

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/offline"
)

// flipsAfter flips a bit of the byte that follows a text in a file. The digit 9 becomes a 1, and a 1 becomes a 9.
func (m *member) flipsAfter(path, before string) {
	m.t.Helper()
	text, err := os.ReadFile(path)
	at := bytes.Index(text, []byte(before))
	if err != nil || at < 0 {
		m.t.Fatalf("%s lacks %s: %s, %v", path, before, text, err)
	}
	storetest.Flip(m.t, path, int64(at+len(before)), 3)
}

func (m *member) reportsCorrupt(path string) bool {
	return slices.ContainsFunc(m.Store().Stats().Conditions, func(c warmlog.Condition) bool {
		return c.Name == warmlog.CorruptFiles && strings.Contains(c.Err.Error(), path+".corrupt-")
	})
}

func (m *member) removesCorruptFiles() {
	for _, path := range layout.FilesAside(layout.Store(m.dir)) {
		storetest.Must(m.t, os.Remove(path))
	}
}

var ninety = node.Topic{Name: topic, Queues: 1, MaxMessages: 90}

func TestCorruptLimitDeletesNoMessages(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t)
		a.create(ninety)
		a.put(0, "kept", 50)
		b.follows(a)
		b.close()
		a.close()
		a.flipsAfter(a.topicsFile(), `"maxMessages":`)
		a.open()
		b.open().follows(a)
		time.Sleep(exchange)
		for _, m := range []*member{a, b} {
			m.lists(ninety)
			m.holds(0, 50)
		}
		a.close()
		if a.open(); !a.reportsCorrupt(a.topicsFile()) || layout.LacksChecksum(a.topicsFile()) {
			t.Errorf("the file is not replaced, or not reported after a restart: %v", a.Store().Stats().Conditions)
		}
		a.removesCorruptFiles()
		waitfor.True(t, "the end of the condition", func() bool { return !a.reportsCorrupt(a.topicsFile()) })
	})
}

func TestCorruptLimitWithoutItsRecordStopsAges(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a", smallSegments, keeping(1)).open()
		m.outlivesItsRecord()
		m.put(0, "long-lived", 100)
		m.close()
		m.flipsAfter(m.topicsFile(), `"maxAge":`)
		storetest.Must(t, os.RemoveAll(m.topicsFile()+".bak"))
		m.options.Store.Retention = warmlog.Retention{MaxAge: time.Minute}
		m.open()
		time.Sleep(3 * time.Minute)
		if m.holds(0, 100); !m.doubtsLimits() {
			t.Error("the node trusts its table")
		}
	})
}

func TestBackupOfTopicsHasNoAbandonedChange(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t)
		a.create(ninety)
		b.follows(a)
		b.close()
		a.create(node.Topic{Name: "abandoned"})
		a.close()
		b.open().dropsDocuments()
		storetest.Must(t, b.Promote(t.Context(), true))
		a.rejoin(b)
		a.close()
		a.flipsAfter(a.topicsFile(), `"maxMessages":`)
		a.open().lists(ninety)
	})
}

func TestEditWithoutTheChecksumCountsAndGetsANewOne(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a").open()
		m.create(ninety)
		m.close()
		text, err := os.ReadFile(m.topicsFile())
		storetest.Must(t, err)
		_, members, _ := strings.Cut(string(text), "},")
		edited := "{" + strings.Replace(members, `"maxMessages":90`, `"maxMessages":70`, 1)
		storetest.Must(t, os.WriteFile(m.topicsFile(), []byte(edited), 0o600))
		m.open().lists(node.Topic{Name: topic, Queues: 1, MaxMessages: 70})
		if m.close(); layout.LacksChecksum(m.topicsFile()) {
			t.Error("the file has no checksum")
		}
	})
}

func TestGroupThatWentBackSkipsNothingAfterItsFileIsCorrupt(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a").open()
		m.put(0, "a", 10)
		for _, offset := range []int64{8, 1} {
			m.commit(offset)
			time.Sleep(time.Minute) // a save, without a record in the log
		}
		m.flipsAfter(m.offsetsPath(), `"0":`)
		killed := m.killed()
		if killed.hasOffset(1); !killed.reportsCorrupt(killed.offsetsPath()) {
			t.Errorf("the conditions are %v", killed.Store().Stats().Conditions)
		}
	})
}

func TestGroupThatHasLostItsStartBeginsAtTheFirstMessage(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a", smallSegments, keeping(1)).open()
		m.put(0, "old", 1)
		m.getsFromTheEnd(0)
		m.pushesOut() // the record of that start
		m.put(0, "unread", 2)
		m.close()
		m.flipsAfter(m.offsetsPath(), `"0":`)
		m.flipsAfter(m.offsetsPath()+".bak", `"0":`)
		m.open().close() // the doubt must outlast the save of an empty table
		if p := m.open().tryStart(group, 0, node.StartAtEnd); p.err != nil || p.NextOffset != 1 {
			t.Errorf("the group does not continue at the first message: %+v", p)
		}
		m.removesCorruptFiles()
		if p := m.tryStart("new", 0, node.StartAtEnd); p.err != nil || len(p.offsets) > 0 {
			t.Errorf("a new group gets %+v", p)
		}
	})
}

func TestSlaveRecoversFromCorruptStateAndTombstones(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t)
		a.put(0, "deleted", 5)
		storetest.Must(t, a.DeleteTopic(t.Context(), topic))
		a.put(0, "kept", 2)
		b.follows(a)
		b.close()
		paths := layout.Store(b.dir)
		b.flipsAfter(paths.Replication(), `"id":"`)
		b.flipsAfter(paths.Deleted(), `"position":`)
		b.open().follows(a)
		waitfor.Equal(t, "the tombstones", 1, func() int { return len(b.Store().Deletions()) })
		if b.holds(0, 2); !b.reportsCorrupt(paths.Replication()) || !b.reportsCorrupt(paths.Deleted()) {
			t.Errorf("the conditions are %v", b.Store().Stats().Conditions)
		}
	})
}

func TestReadersReportACorruptFileAndLeaveItToRepair(t *testing.T) {
	m := newMember(t, "a").open()
	m.create(ninety)
	m.close()
	m.flipsAfter(m.topicsFile(), `"maxMessages":`)
	before := storetest.Tree(t, m.dir)
	s, err := warmlog.Open(m.dir, warmlog.Options{ReadOnly: true})
	storetest.Must(t, err)
	var found []string
	_, err = offline.Verify(t.Context(), s, nil, func(c *message.CorruptionError) { found = append(found, c.File) })
	if err != nil || !slices.Equal(found, []string{m.topicsFile()}) {
		t.Errorf("Verify finds %q: %v", found, err)
	}
	info, err := offline.Inspect(t.Context(), s)
	if err != nil || !strings.Contains(strings.Join(info.Notes, "\n"), layout.ChecksumMember) {
		t.Errorf("Inspect returns %+v: %v", info, err)
	}
	backup := t.TempDir()
	err = s.Snapshot(t.Context(), backup)
	if !errors.Is(err, warmlog.ErrCorrupt) || !strings.Contains(err.Error(), m.topicsFile()) {
		t.Errorf("Snapshot returns %v", err)
	}
	if storetest.Must(t, s.Close()); !maps.Equal(before, storetest.Tree(t, m.dir)) {
		t.Error("files have changed")
	}

	_, err = offline.Repair(t.Context(), m.dir, warmlog.Options{}, false)
	if paths := layout.Store(m.dir); err != nil || !paths.IsAside(paths.Topics()) {
		t.Fatalf("the file is not set aside: %v", err)
	}
	m.open().lists(ninety)
	storetest.Must(t, m.Store().Snapshot(t.Context(), backup))
	if copied := layout.FilesAside(layout.Store(backup)); len(copied) > 0 {
		t.Errorf("the backup has %q", copied)
	}
}
