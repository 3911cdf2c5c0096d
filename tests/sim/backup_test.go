//go:build linux

package sim_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/memnet"
)

// takeBackup copies the store of a running node. The copy must have the messages that the node has shown before.
func (m *machine) takeBackup() {
	r, p := m.r, m.serving
	if p == nil {
		return
	}
	began, first := time.Now(), p.visibleEnd()
	ends := map[*topic][]int64{}
	for _, t := range r.topics {
		for queue := range t.queues {
			b, _ := t.boundsAt(p.Store(), queue) // after an error the copy needs no message
			ends[t] = append(ends[t], b.end)
		}
	}
	dir, asked := m.backup, p.beginRead()
	if dir == "" {
		dir = filepath.Join(os.TempDir(), fmt.Sprint("backup-", m.name, "-", time.Since(r.began).Microseconds()))
	}
	err := m.command("backup", func(ctx context.Context, p *process) error { return p.Store().Snapshot(ctx, dir) })
	if err != nil {
		// A fail-over can take records from the node, and the backup then protects its copy of them.
		if m.backup == "" && !r.round.isStorm {
			r.abort("backup", "%s: %v", m.name, err)
		}
		m.backup = ""
		return
	}
	m.backup, m.backupLog = dir, p.lineageOf(p.logEnd())
	isCorrupt := r.round.hasCorruption && r.round.damaged == m
	if r.judges("backup", isCorrupt || !r.isSafeAt(m, began) || !r.isSafeAt(m, time.Now())) {
		m.checkBackup(ends, first, p.visibleEnd())
		m.checkBackupTopics(p.endRead(asked))
	}
}

// checkBackupTopics checks the catalogue in a copy of the backup, which a node would change.
func (m *machine) checkBackupTopics(asked time.Time) {
	if m.r.catalogue == nil {
		return
	}
	dir := m.backup + "-copy"
	check(os.CopyFS(dir, os.DirFS(m.backup)))
	m.r.catalogue.checkCopy("the backup of "+m.name, dir, m.storeOptions(), asked)
	check(os.RemoveAll(dir))
}

// checkBackup reads the backup of a node whose high watermark has moved from first to last meanwhile.
func (m *machine) checkBackup(ends map[*topic][]int64, first, last origin) {
	o := m.storeOptions()
	o.ReadOnly = true
	s, err := warmlog.Open(m.backup, o)
	if err != nil {
		m.r.abort("backup", "%s: %v", m.name, err)
	}
	defer s.Close()
	m.r.tables.checkCopy("the backup of "+m.name, s, first, last)
	for _, t := range m.r.topics {
		for queue := int32(0); queue < t.queues && !t.isRenumbered; queue++ {
			b, all, err := t.read(s, queue)
			if err != nil || b.end < ends[t][queue] {
				t.fail("backup", "queue %d of %s ends at %d, was %d: %v", queue, m.name, b.end, ends[t][queue], err)
			}
			for _, message := range all {
				t.see(message)
			}
		}
	}
}

// hasForeignBackup reports whether a restored node has records that the group has lost, so that the master refuses it.
func (m *machine) hasForeignBackup() bool {
	if m.serving == nil {
		return false
	}
	s := m.serving.Status()
	return s.Epoch == 0 && strings.Contains(s.Replication.State, "the logs differ")
}

// restoreBackup replaces the store of a machine by its last backup, or takes one.
func (m *machine) restoreBackup() {
	if m.backup == "" || m.r.plan.IntN(3) == 0 {
		m.takeBackup()
		return
	}
	if !m.damage() {
		return
	}
	m.replaceIfMaster(m.returnToBackup)
}

// returnToBackup stops a machine, and replaces its store by its last backup.
func (m *machine) returnToBackup() {
	m.stop()
	m.r.note("%s is restored from its backup", m.name)
	m.free()
	m.isForgotten = true // the backup can have messages that the node has deleted since
	m.wipe()
	m.copyFrom(m.backup)
	m.restoredLog = m.backupLog
}

// drillOutdatedBackup restores a replaced master from a backup with messages that the group has lost. A client reads
// them there after it has seen the messages that have taken their offsets. Only those must stay.
func drillOutdatedBackup(r *run, master, slave *machine) {
	const lost = 8
	if !master.damage() {
		return
	}
	t := r.topics[0]
	r.weaken(r.round.began, "the master goes on alone")
	r.round.hasLostMaster = true
	master.setPaths(memnet.Fault{Cut: memnet.Reset})
	master.goOnAlone()
	t.putAt(master, lost)
	master.backup = "" // an earlier one can have records that the log has lost since
	master.takeBackup()
	master.returnToBackup()
	_ = slave.promote()
	slave.goOnAlone()
	t.putAt(slave, 4*lost)
	master.start()
	for queue := range t.queues {
		b, _ := t.boundsAt(master.serving.Store(), queue) // after an error the client reads from the beginning
		t.seeFrom(master.serving, place{queue, max(b.first, b.end-lost)})
	}
}

// copyFrom gives a stopped machine without a store a copy of the files in a directory.
func (m *machine) copyFrom(dir string) {
	check(os.CopyFS(m.dir, os.DirFS(dir)))
	m.syncAll()
	m.wasCopied = true
}
