package node_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
)

func (m *member) offsetsPath() string { return filepath.Join(m.dir, "config", "consumerOffset.json") }

// savedOffset returns the offset of the group in the node's file, or -1.
func (m *member) savedOffset() int64 {
	saved, _, err := tables.LoadOffsets(m.offsetsPath())
	if err != nil {
		return -1
	}
	if offset, ok := saved.Table[tables.KeyOf(topic, group)][0]; ok {
		return offset
	}
	return -1
}

// killed returns a node alone with the files that a kill of this one would leave. The node must be idle.
func (m *member) killed() *member {
	m.t.Helper()
	copied := &member{t: m.t, dir: storetest.CopyRunning(m.t, m.dir)}
	copied.options.Store = m.options.Store
	storetest.Must(m.t, os.Remove(filepath.Join(copied.dir, "warmlog", "replication")))
	waitfor.Call(m.t, "the copy", copied.open().Ready)
	return copied
}

// durableOffset returns the offset that the group would have after a kill of this node, or -1.
func (m *member) durableOffset() int64 {
	m.t.Helper()
	copied := m.killed()
	defer copied.close()
	offset, found, err := copied.Offset(m.t.Context(), topic, group, 0)
	if storetest.Must(m.t, err); !found {
		return -1
	}
	return offset
}

func TestNodeAloneNeedsNoOptions(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := &member{t: t, dir: t.TempDir()}
		for run := range int64(2) {
			_, err := m.open().Append(t.Context(), &message.Message{Topic: topic, Body: []byte("x")})
			storetest.Must(t, err)
			p := m.pull(node.Committed)
			if len(p.offsets) != 1 || p.offsets[0] != run || p.Next.Reason != node.AtMaster {
				t.Errorf("run %d: %+v", run, p)
			}
			m.commit(p.NextOffset)
			m.close()
		}
	})
}

func TestOverlappingRestartKeepsTheOffsets(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		old := newMember(t, "a").open()
		old.fill("old", 5)

		waiting := make(chan struct{})
		options := old.options
		options.Store.LockWait = forever
		signal := sync.OnceFunc(func() { close(waiting) })
		options.Store.Events.Progress = func(warmlog.Progress) { signal() }
		next := &member{t: t, dir: old.dir}
		opened := make(chan error, 1)
		go func() {
			var err error
			next.Node, err = node.Open(t.Context(), old.dir, options)
			opened <- err
		}()
		waitfor.Receive(t, "the wait for the lock", waiting)
		old.commit(5)
		old.close()
		storetest.Must(t, waitfor.Receive(t, "the next node", opened))
		defer next.close()
		if offset, _, err := next.Offset(t.Context(), topic, group, 0); offset != 5 || err != nil {
			t.Errorf("the offset is %d, %v", offset, err)
		}
	})
}

func TestCloseSavesTheOffsetsBeforeItReleasesTheStore(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a", withoutSaves)
		saved := int64(-2)
		m.options.Store.Events.Closing = func(string) { saved = m.savedOffset() }
		m.open().fill("old", 5)
		m.commit(5)
		m.close()
		if saved != 5 {
			t.Errorf("while the store closes, the file has the offset %d", saved)
		}
	})
}

func TestClosedNodeRefusesEverything(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master := newMember(t, "a", synchronous)
		master.open().close()
		master.close()
		_, appendErr := master.Append(t.Context(), &message.Message{Topic: topic})
		_, _, offsetErr := master.Offset(t.Context(), topic, group, 0)
		for name, err := range map[string]error{
			"Append":      appendErr,
			"Pull":        master.tryPull(t.Context(), node.PullRequest{Topic: topic}).err,
			"Commit":      master.Commit(topic, group, 0, 0),
			"Offset":      offsetErr,
			"Reset":       master.Reset(topic, group, 0, 0),
			"DeleteGroup": master.DeleteGroup(group),
			"DeleteTopic": master.DeleteTopic(t.Context(), topic),
			"Promote":     master.Promote(t.Context(), false),
			"Ready":       master.Ready(t.Context()),
		} {
			if !errors.Is(err, warmlog.ErrClosed) {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

func TestFailedOpenNamesTheCauseAndReleasesTheStore(t *testing.T) {
	t.Parallel()
	occupied := newMember(t, "other").open().options.Replication.Listen
	for cause, spoil := range map[string]func(*member){
		"Options.ClientAddress":  func(m *member) { m.options.ClientAddress = "" },
		"Options.Store.ReadOnly": func(m *member) { m.options.Store.ReadOnly = true },
		"Options.SaveInterval":   func(m *member) { m.options.SaveInterval = -time.Second },
		"Options.MaxOffsetBytes": func(m *member) { m.options.MaxOffsetBytes = -1 },
		occupied:                 func(m *member) { m.options.Replication.Listen = occupied },
		"my tables": func(m *member) {
			m.options.Store.Events.Locked = func() error { return errors.New("my tables") }
		},
		"consumerOffset.json": func(m *member) {
			storetest.Must(t, os.MkdirAll(filepath.Dir(m.offsetsPath()), 0o755))
			storetest.Must(t, os.WriteFile(m.offsetsPath(), []byte("{"), 0o644))
		},
	} {
		m := newMember(t, "a")
		sound := m.options
		spoil(m)
		if _, err := node.Open(t.Context(), m.dir, m.options); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("Open: %v, want an error about %s", err, cause)
		}
		storetest.Must(t, os.RemoveAll(m.offsetsPath()))
		m.options = sound
		m.open().close()
	}
}

func TestStatusReportsOffsetsThatCannotBeSaved(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a")
		obstacle := filepath.Join(m.offsetsPath()+".tmp", "directory")
		storetest.Must(t, os.MkdirAll(obstacle, 0o755))
		m.open().commit(0)
		unsaved := func() bool { return m.Status().OffsetsUnsaved }
		waitfor.Equal(t, "OffsetsUnsaved", true, unsaved)
		storetest.Must(t, os.Remove(obstacle)) // the next failure removes its parent
		waitfor.Equal(t, "OffsetsUnsaved", false, unsaved)
		waitfor.Equal(t, "the saved offset", 0, m.savedOffset)
	})
}

func TestReceivedGetsOnlyTheDocumentsOfTheProgram(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master := newMember(t, "a").open()
		slave := master.newSlave("b")
		names := make(chan string, 100)
		slave.options.Replication.Received = func(d replication.Document) { names <- d.Name }
		slave.open().follows(master)
		master.commit(0)
		slave.hasOffset(0)
		master.Replication().SetDocument(replication.Document{Name: "topics", Data: []byte("orders")})
		if name := waitfor.Receive(t, "a document", names); name != "topics" {
			t.Errorf("Received got %s", name)
		}
	})
}

func TestNodeLinksNeitherPrometheusNorEtcd(t *testing.T) {
	t.Parallel()
	goTool, err := exec.LookPath("go")
	if err != nil {
		t.Skip("needs go in PATH")
	}
	out, err := exec.Command(goTool, "list", "-deps", ".").Output()
	storetest.Must(t, err)
	if !strings.Contains(string(out), "warmlog/replication\n") {
		t.Fatalf("go list does not name replication: %s", out)
	}
	for path := range strings.Lines(string(out)) {
		if strings.Contains(path, "prometheus") || strings.Contains(path, "etcd") {
			t.Errorf("package node links %s", path)
		}
	}
}
