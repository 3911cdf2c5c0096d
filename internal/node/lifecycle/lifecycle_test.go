package lifecycle_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/node/lifecycle"
	"github.com/warmlog/warmlog/internal/node/offsets"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/statelog"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

var position = offsets.Position{Topic: "orders", Group: "billing"}

// optionsOf returns the options of a node with a name. master is nil for the master.
func optionsOf(name string, master *lifecycle.Node) lifecycle.Options {
	o := lifecycle.Options{ClientAddress: name}
	o.Store = warmlog.Options{SegmentSize: 1 << 20, QueueFileSize: 20_000, NoIndex: true}
	o.Replication.Listen = "127.0.0.1:0"
	if master != nil {
		o.Replication.Master = replication.At(master.Replication().Address().String())
	}
	return o
}

// open opens a node, and waits until it is ready unless it is a slave.
func open(t *testing.T, dir string, o lifecycle.Options) *lifecycle.Node {
	t.Helper()
	n, err := lifecycle.Open(t.Context(), dir, o)
	storetest.Must(t, err)
	t.Cleanup(func() { storetest.Must(t, n.Close()) })
	if o.Replication.Master == nil {
		waitfor.Call(t, "a ready master", n.Ready)
	}
	return n
}

func TestLoadedGetsTheOffsetsThatCloseHasSaved(t *testing.T) {
	dir, o := t.TempDir(), optionsOf("a", nil)
	n := open(t, dir, o)
	storetest.Append(t, n.Store(), position.Topic, 0, 0, 3)
	storetest.Must(t, n.Offsets().Commit(position, 2))
	storetest.Must(t, n.Close())

	var calls []string
	o.Loaded = func(table *offsets.Table, stored *tables.Offsets) error {
		calls = append(calls, "Loaded")
		if got := table.Groups(position.Topic, 0)[position.Group]; got != 2 || stored == nil {
			t.Errorf("the table has the offset %d, want 2; its file has %v", got, stored)
		}
		return nil
	}
	o.Store.Events.Locked = func() error {
		calls = append(calls, "Locked")
		return nil
	}
	open(t, dir, o)
	if !slices.Equal(calls, []string{"Loaded", "Locked"}) {
		t.Errorf("the calls are %v", calls)
	}
}

func TestErrorOfLoadedEndsOpenAndUnlocksTheStore(t *testing.T) {
	dir, o := t.TempDir(), optionsOf("a", nil)
	refusal := errors.New("refused")
	o.Loaded = func(*offsets.Table, *tables.Offsets) error { return refusal }
	if _, err := lifecycle.Open(t.Context(), dir, o); !errors.Is(err, refusal) {
		t.Fatalf("got %v, want %v", err, refusal)
	}
	open(t, dir, optionsOf("a", nil))
}

// undoer is a state that reports the first truncation.
type undoer chan int64

func (undoer) Restore(context.Context) int64                      { return 0 }
func (undoer) Apply(*message.View) error                          { return nil }
func (undoer) Snapshot(statelog.Mark) func(context.Context) error { return nil }

func (u undoer) Undo(_ context.Context, off int64) error {
	select {
	case u <- off:
	default:
	}
	return nil
}

func TestFirstTruncationOfAFormerMasterWaitsForItsStates(t *testing.T) {
	dirA, dirB := t.TempDir(), t.TempDir()
	// A promoted node calls the last address of its master, and would depose a node of another test that listens there.
	addresses := map[string]string{"a": testport.Address(t), "b": testport.Address(t)}
	memberOf := func(name string, master *lifecycle.Node) lifecycle.Options {
		o := optionsOf(name, master)
		o.Replication.Listen = addresses[name]
		return o
	}
	a := open(t, dirA, memberOf("a", nil))
	b := open(t, dirB, memberOf("b", a))
	next := storetest.Append(t, a.Store(), position.Topic, 0, 0, 3)
	shared := parts.Of(a.Store()).Ends().Written
	waitfor.Equal(t, "the end of the copy", shared, func() int64 { return parts.Of(b.Store()).Ends().Visible })
	storetest.Must(t, b.Close())
	storetest.Append(t, a.Store(), position.Topic, 0, next, 2) // b never gets these
	storetest.Must(t, a.Close())

	o := memberOf("b", nil)
	o.Replication.Master = func() string { return "" } // it has none until it is promoted
	b = open(t, dirB, o)
	storetest.Must(t, b.Promote(t.Context(), true))

	o = memberOf("a", b)
	o.AddsStates = true
	a = open(t, dirA, o)
	waitfor.True(t, "the connection", func() bool { return len(b.Replication().Status().Slaves) > 0 })
	truncated := make(undoer, 1)
	a.AddStates(func(states *statelog.Log) { new(statelog.Reader).Follow(states, work.SettingsQueue, truncated, "") })
	if off := waitfor.Receive(t, "a truncation", (chan int64)(truncated)); off != shared {
		t.Errorf("the truncation is at %d, want %d", off, shared)
	}
}

func TestReceivedAlsoGetsTheDocumentsOfTheNode(t *testing.T) {
	master := open(t, t.TempDir(), optionsOf("a", nil))
	master.Replication().SetDocument(replication.Document{Name: "own", Data: []byte("x")})
	var all, unhandled sync.Map // by name
	o := optionsOf("b", master)
	o.Received = func(d replication.Document) { all.Store(d.Name, true) }
	o.Replication.Received = func(d replication.Document) { unhandled.Store(d.Name, true) }
	open(t, t.TempDir(), o)
	for name, want := range map[string]bool{"own": true, offsets.DocumentPrefix + "a": false} {
		waitfor.True(t, "the document "+name, func() bool {
			_, ok := all.Load(name)
			return ok
		})
		if _, got := unhandled.Load(name); got != want {
			t.Errorf("Replication.Received was called for %q: %v, want %v", name, got, want)
		}
	}
}
