package node_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/buckettest"
	"github.com/warmlog/warmlog/internal/testing/logtest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testproc"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/offline"
)

const shortGrace = 20 * time.Second

func graceful(grace time.Duration) setting {
	return func(m *member) {
		m.options.Store.Archive.Grace, m.options.Store.Retention.Interval = grace, min(grace/20, 10*time.Second)
	}
}

// backup returns the directory of a backup of the node.
func (m *member) backup() string {
	dir := m.t.TempDir()
	storetest.Must(m.t, m.Store().Snapshot(m.t.Context(), dir))
	return dir
}

// causeOf returns that of a condition, or "".
func (m *member) causeOf(name string) string {
	if c := storetest.Condition(m.Store(), name, ""); c != nil {
		return c.Err.Error()
	}
	return ""
}

// writesBranch returns the branch of a master, once it has published its log there.
func (m *member) writesBranch() string {
	m.t.Helper()
	waitfor.Call(m.t, "the upload", m.Store().FlushArchive)
	time.Sleep(exchange)
	return m.Store().Stats().Archive.Branch
}

func (m *member) objects() []string {
	keys, err := buckettest.Keys(m.t.Context(), m.bucket().Bucket, "data/")
	storetest.Must(m.t, err)
	return keys
}

func TestRestoredNodeThatRejoinsItsGroupOwnsTheArchive(t *testing.T) {
	restoreMaster := func(p *archivedPair, backup string) {
		p.master.close()
		p.master.dir, p.master.options.Replication.Replicas = backup, []string{p.slave.options.Replication.Listen}
		p.slave.follows(p.master.open())
	}
	bubble.Each(t, map[string]func(*archivedPair){
		"slave": func(p *archivedPair) {
			backup := p.slave.backup()
			p.slave.close()
			p.slave.dir = backup
			p.slave.open().follows(p.master)
			p.restart()
			p.failOver()
		},
		"master that lacks nothing": func(p *archivedPair) { restoreMaster(p, p.master.backup()) },
		"master that lacks messages": func(p *archivedPair) {
			backup := p.master.backup()
			p.master.fillOther(1)
			restoreMaster(p.settle(), backup)
		},
	}, func(t *testing.T, restore func(*archivedPair)) {
		p := openArchived(t)
		restore(p)
		waitfor.Call(t, "the master", p.master.Ready)
		if branch := p.master.writesBranch(); branch != "original" || p.master.causeOf(warmlog.ArchiveForked) != "" {
			t.Errorf("the master writes the branch %s: %v", branch, p.master.Store().Stats().Conditions)
		}
	})
}

// The slave has no evidence of its own, and the master has written no record of the branch.
func TestEmptySlaveOfACopyIsACopy(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		original := openArchived(t, graceful(shortGrace))
		backup := original.master.backup()
		original.master.close()
		original.slave.close()
		p := &archivedPair{t: t}
		p.master, p.slave = newPair(t, archiving(original.master.bucket().Dir), graceful(shortGrace))
		p.master.dir = backup
		p.master.bucket().Set(buckettest.Down)
		p.slave.open().follows(p.master.open())
		p.restart()
		branch := p.master.Store().Stats().Archive.Branch
		p.failOver()
		storetest.Must(t, p.master.DeleteTopic(t.Context(), topic))
		if got := p.master.writesBranch(); got != branch || got == "original" {
			t.Errorf("the former slave writes the branch %s instead of %s", got, branch)
		}
		time.Sleep(3 * shortGrace)
		original.master.open()
		original.slave.open().follows(original.master)
		original.master.reads(readByPull, 1, 0, filled)

		waitfor.Call(t, "the take-over", p.master.Store().TakeOverArchive)
		p.slave.bucket().Set(nil)
		p.failOver()
		if p.master.writesBranch() != branch || strings.Contains(p.master.causeOf(warmlog.ArchiveForked), "not own") {
			t.Errorf("after the next fail-over: %v", p.master.Store().Stats().Conditions)
		}
	})
}

// returnToOldBackup gives the master a backup of itself, whose messages have left the archive since.
func (p *archivedPair) returnToOldBackup() {
	backup := p.master.backup()
	storetest.Must(p.t, p.master.DeleteTopic(p.t.Context(), topic))
	time.Sleep(4 * shortGrace)
	p.master.close()
	p.slave.close()
	p.master.dir, p.slave.dir = backup, p.t.TempDir()
}

// loseLastUploads archives more segments than one root adds, and puts the bucket back to the time before them.
func (p *archivedPair) loseLastUploads() {
	dir, earlier := p.master.bucket().Dir, p.t.TempDir()
	storetest.Must(p.t, os.CopyFS(earlier, os.DirFS(dir)))
	p.master.fill("later", 4*filled)
	p.master.writesBranch()
	p.master.close()
	p.slave.close()
	storetest.Must(p.t, errors.Join(os.RemoveAll(dir), os.CopyFS(dir, os.DirFS(earlier))))
}

// untilFirstRoot is the fault of a bucket that takes no more messages once it has got a root.
func untilFirstRoot() buckettest.Fault {
	var hasRoot atomic.Bool
	return func(_ context.Context, m buckettest.Method, key string) error {
		switch {
		case m != buckettest.Put:
		case strings.HasPrefix(key, "catalog/roots/"):
			hasRoot.Store(true)
		case strings.HasPrefix(key, "data/") && hasRoot.Load():
			return buckettest.ErrDown
		}
		return nil
	}
}

// The slave gets the master's last head when it connects. The next head ends earlier than that one.
func TestSlaveKeepsTheSegmentsThatItsMasterUploadsAgain(t *testing.T) {
	bubble.Each(t, map[string]func(*archivedPair){
		"old backup":   (*archivedPair).returnToOldBackup,
		"lost uploads": (*archivedPair).loseLastUploads,
	}, func(t *testing.T, mishap func(*archivedPair)) {
		p := fillArchived(t, withoutLimits, graceful(shortGrace))
		p.master.writesBranch()
		mishap(p)
		p.master.bucket().Set(buckettest.Down)
		p.slave.open().follows(p.master.open())
		archived := func() int64 { return p.master.Store().Stats().Archive.End }
		before := archived()
		p.master.bucket().Set(untilFirstRoot())
		waitfor.True(t, "a head that ends earlier", func() bool { return archived() < before-2*smallSegment })
		p.slave.follows(p.master)
		time.Sleep(exchange)

		storetest.Must(t, p.slave.Store().SetRetention(warmlog.Retention{MaxBytes: smallSegment}))
		p.slave.retains()
		if begin := p.slave.Store().Stats().Min; begin > archived() {
			t.Errorf("the log of the slave begins at %d, and the archive ends at %d", begin, archived())
		}
		p.master.bucket().Set(nil)
		p.master.writesBranch()
		if p.slave.retains(); p.slave.Store().Stats().Min < before-2*smallSegment {
			t.Errorf("the slave keeps archived segments: %v", p.slave.Store().Stats().Conditions)
		}
	})
}

// openShared opens a pair whose first object has messages of two topics.
func openShared(t *testing.T, settings ...setting) (_ *archivedPair, first string) {
	p := &archivedPair{t: t}
	p.master, p.slave = openPair(t, append([]setting{archiving(t.TempDir())}, settings...)...)
	storetest.Append(t, p.master.Store(), "secret", 0, 0, 1)
	p.master.spread(1, filled)
	return p.settle(), p.master.objects()[0]
}

func (m *member) deletesSecret() {
	storetest.Must(m.t, m.DeleteTopic(m.t.Context(), "secret"))
	waitfor.Call(m.t, "the upload", m.Store().FlushArchive)
}

func TestReplacedObjectStaysForAnAbsentSlave(t *testing.T) {
	long.Slow(t)
	type row struct {
		grace time.Duration
		end   func(*archivedPair)
	}
	giveUp := func(p *archivedPair) { p.master.giveUp("b") }
	bubble.Each(t, map[string]row{
		"it returns":     {shortGrace, func(p *archivedPair) { p.slave.open().follows(p.master) }},
		"it is given up": {shortGrace, giveUp},
		"it is removed": {shortGrace, func(p *archivedPair) {
			storetest.Must(p.t, p.master.Remove(p.t.Context(), "b"))
		}},
		"readers have forgotten it": {22 * time.Minute, giveUp},
		"the messages expire": {shortGrace, func(p *archivedPair) {
			p.master.options.Store.Archive.MaxAge = time.Second
			p.master.restart()
			time.Sleep(2 * shortGrace)
		}},
	}, func(t *testing.T, row row) {
		p, first := openShared(t, graceful(row.grace))
		p.slave.close()
		p.master.deletesSecret()
		time.Sleep(3 * row.grace)
		p.master.restart()
		time.Sleep(exchange)
		if cause := p.master.causeOf(warmlog.ArchiveUnswept); !strings.Contains(cause, `"b"`) ||
			!slices.Contains(p.master.objects(), first) {
			t.Fatalf("the condition is %q, and the bucket has %v", cause, p.master.objects())
		}
		row.end(p)
		time.Sleep(time.Minute)
		cause := p.master.causeOf(warmlog.ArchiveUnswept)
		if cause != "" || slices.Contains(p.master.objects(), first) {
			t.Errorf("the condition is %q, and the bucket has %v", cause, p.master.objects())
		}
	})
}

func TestObjectWaitsForNoSlaveThatHasTheRecordOfItsRewrite(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		p, first := openShared(t, graceful(shortGrace))
		time.Sleep(shortGrace) // a young object is not rewritten
		p.master.deletesSecret()
		time.Sleep(exchange)
		p.slave.close()
		time.Sleep(exchange)
		p.master.restart().fillOther(1)
		if time.Sleep(2 * shortGrace); slices.Contains(p.master.objects(), first) {
			t.Errorf("the object stays: %v", p.master.Store().Stats().Conditions)
		}
	})
}

func TestPromotedSlaveThatIsSlowToPublishHasAllMessages(t *testing.T) {
	steps := map[string]string{"its head is late": "heads/", "its root is late": "catalog/roots/"}
	bubble.Each(t, steps, func(t *testing.T, refused string) {
		var log testproc.Log
		p, _ := openShared(t, graceful(shortGrace))
		p.slave.options.Store.Logger = logtest.To(&log)
		p.slave.cutOff()
		p.slave.bucket().Set(buckettest.Down)
		p.master.reaches(p.slave, memnet.Fault{Cut: memnet.Reset})
		p.slave.reaches(p.master, memnet.Fault{Cut: memnet.Reset})
		p.slave.takeOver()
		p.slave.fillOther(2) // at physical offsets where the other master has no messages
		p.slave.bucket().Set(func(_ context.Context, m buckettest.Method, key string) error {
			if m == buckettest.Put && strings.HasPrefix(key, refused) {
				return buckettest.ErrDown
			}
			return nil
		})
		time.Sleep(shortGrace / 2)
		p.master.deletesSecret()
		time.Sleep(5 * shortGrace)
		p.slave.bucket().Set(nil)
		p.slave.writesBranch()
		p.slave.reads(readByPull, 1, 0, filled)
		if strings.Contains(log.String(), "the bucket lacks an object") { // the log need not have had it
			t.Error(log.String())
		}
	})
}

// The replaced master has written last, and has the newer messages.
func TestRestoreDoesNotTakeTheHeadOfAReplacedMaster(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		p := openArchived(t, graceful(shortGrace))
		p.slave.cutOff()
		p.master.reaches(p.slave, memnet.Fault{Cut: memnet.Reset})
		p.slave.reaches(p.master, memnet.Fault{Cut: memnet.Reset})
		p.slave.takeOver()
		p.slave.writesBranch()
		p.master.fill("lost", 10)
		waitfor.Call(t, "the upload", p.master.Store().FlushArchive)
		p.master.close()
		time.Sleep(shortGrace)
		_, err := offline.RestoreArchive(t.Context(), p.slave.bucket(), t.TempDir(), offline.RestoreOptions{})
		if !strings.Contains(fmt.Sprint(err), "has newer messages") {
			t.Errorf("the restore returns %v", err)
		}
	})
}

func TestWeekOldSlaveContinuesTheArchive(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		p, _ := openShared(t, graceful(shortGrace))
		roots, _ := p.master.bucket().Files(t, "catalog/roots/")
		p.slave.close()
		p.master.deletesSecret()
		p.master.fill("lost", 10)
		p.master.close()
		time.Sleep(7 * 24 * time.Hour)
		waitfor.Call(t, "the master", p.master.open().Ready)
		p.master.writesBranch()
		time.Sleep(2 * shortGrace)
		p.master.close()
		if _, err := os.Stat(roots[len(roots)-1]); err == nil {
			t.Fatal("the root of the slave is still there")
		}
		p.slave.open().takeOver()
		branch, want := p.slave.writesBranch(), fmt.Sprintf("from %d to %d", filled, filled+10)
		if cause := p.slave.causeOf(warmlog.ArchiveAhead); branch != "original" || !strings.Contains(cause, want) {
			t.Errorf("the branch is %s, and the condition %q", branch, cause)
		}
		p.slave.reads(readByPull, 1, 0, filled)
	})
}

func TestRightAgeNamesTheGroupThatHasSkippedMessages(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		var log testproc.Log
		p := openArchived(t)
		p.master.commit(7)
		storetest.Must(t, p.master.Commit(topic, "stopped", 0, 9))
		p.master.options.Store.Archive.MaxAge = time.Second
		p.restart()
		p.master.writesBranch()
		p.master.commit(p.master.pull(p.master.pull(node.Committed).NextOffset).NextOffset)
		p.master.options.Store.Archive.MaxAge = time.Hour
		p.master.options.Store.Logger = logtest.To(&log)
		p.restart()
		p.master.writesBranch()
		want := fmt.Sprintf("group=%s topic=%s queue=0 offset=7 ", group, topic)
		if text := log.String(); !strings.Contains(text, want) || strings.Contains(text, "group=stopped") {
			t.Fatalf("the log is\n%s", text)
		}
		storetest.Must(t, p.master.Reset(topic, group, 0, 7))
		c := newConsumer(node.Committed, p.master)
		c.readTo(filled)
		c.hasReceived(7, filled)
	})
}

func TestRightAgeBringsMessagesBackAtBothNodes(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		p := openArchived(t)
		p.master.options.Store.Archive.MaxAge = time.Second
		p.restart()
		p.master.writesBranch()
		for _, m := range p.both() {
			if first, _, err := m.Store().QueueBounds(t.Context(), topic, 0); first < filled/2 {
				t.Fatalf("the queue begins at %d: %v", first, err)
			}
		}
		p.failOver() // the slave has the right age
		p.master.writesBranch()
		p.hasBounds(topic, 0, filled)
		p.deliversFrom(0)
	})
}
