package replication_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// loseFiles moves the directory of a running member away, and returns once its store must have noticed that.
func (m *machine) loseFiles() (moved string) {
	m.note("its directory is moved")
	moved = filepath.Join(m.g.t.TempDir(), "moved")
	must(m.g.t, os.Rename(m.dir, moved))
	m.g.t.Cleanup(func() {
		if m.node != nil {
			_ = m.close() // the store has failed
		}
	})
	time.Sleep(2 * time.Second)
	return moved
}

func TestIdleMasterWithoutItsFilesYields(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 3, ttl: defaultTTL, acks: 1})
		master := g.members[0]
		g.confirm(3)
		time.Sleep(longWait)
		moved := master.loseFiles()
		time.Sleep(defaultTTL / 2)
		if master.node.Status().Accepts || accepting(g.except(master)...) == nil {
			t.Fatalf("no other member has taken over: %v", g)
		}
		g.confirm(3)
		g.converge(g.except(master)...)

		_ = master.close() // the store has failed
		must(t, errors.Join(os.RemoveAll(master.dir), os.Rename(moved, master.dir)))
		master.start()
		g.converge(g.members...)
	})
}

func TestStaticMasterWithoutItsFilesAcceptsNothing(t *testing.T) {
	bubble(t, func(t *testing.T) {
		master := startGroup(t, groupOptions{size: 1}).members[0]
		master.loseFiles()
		s := master.node.Status()
		if s.Accepts || !strings.Contains(s.State, layout.ErrDisplaced.Error()) || s.Refusal != s.State {
			t.Errorf("the status is %+v", s)
		}
		if err := master.send(10); !errors.Is(err, warmlog.ErrFailed) {
			t.Errorf("an append returns %v", err)
		}
	})
}

func TestSlaveWithoutItsFilesConfirmsNothing(t *testing.T) {
	t.Parallel()
	for name, ttl := range bothModes {
		t.Run(name, inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 2, ttl: ttl, acks: 1})
			master, slave := g.members[0], g.members[1]
			g.confirm(3)
			slave.loseFiles()
			time.Sleep(2 * defaultDeadAfter)
			if s := master.node.Status(); s.Accepts {
				t.Errorf("the master still counts on its slave: %v", status(s))
			}
			if master.send(10) == nil {
				t.Error("the slave confirms a message")
			}
		}))
	}
}

// The state of a node vouches for its log, and the log of a copy may be shorter.
func TestNodeSavesNoStateInACopyOfItsDirectory(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 1})
		m := g.members[0]
		must(t, os.CopyFS(m.dir, os.DirFS(m.loseFiles())))
		path := layout.Store(m.dir).Replication()
		before, err := os.ReadFile(path)
		must(t, err)
		_ = m.node.SetAcks(t.Context(), 1) // a reason to save the state
		_ = m.close()                      // the store has failed
		if after, err := os.ReadFile(path); err != nil || string(after) != string(before) {
			t.Errorf("the state was %s, and is %s (%v)", before, after, err)
		}
	})
}

// A full master still takes the trims and deletions that free its disk.
func TestStatusOfAFullMasterHasTheRefusal(t *testing.T) {
	bubble(t, func(t *testing.T) {
		master := startGroup(t, groupOptions{size: 1}).members[0]
		master.fillDisk()
		time.Sleep(2 * time.Second)
		s := master.node.Status()
		if !s.Accepts || !strings.Contains(s.Refusal, warmlog.ErrNoSpace.Error()) || s.State != s.Refusal {
			t.Errorf("the status is %+v", s)
		}
		master.freeDisk()
		master.g.await("the end of the refusal", func() bool { return master.node.Status().Refusal == "" })
	})
}

func TestMasterWithABlockedQueueYields(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, ttl: defaultTTL})
		unreadable := func() error { return os.ErrPermission }
		parts.Of(g.members[0].store).Health.Block("a queue", unreadable(), unreadable)
		time.Sleep(defaultTTL)
		if accepting(g.members...) != g.members[1] {
			t.Errorf("the other member has not taken over: %v", g)
		}
	})
}

func TestFlushedMasterReportsASyncThatHangs(t *testing.T) {
	bubble(t, func(t *testing.T) {
		master := startGroup(t, groupOptions{size: 1, durability: warmlog.Flushed}).members[0]
		resume, sent := master.stallSyncs(), make(chan error, 1)
		go func() { sent <- master.send(10) }()
		time.Sleep(12 * time.Second)
		if s := master.node.Status(); !strings.Contains(s.Refusal, "no sync of the log has ended") {
			t.Errorf("the status is %+v", s)
		}
		resume()
		must(t, <-sent)
	})
}
