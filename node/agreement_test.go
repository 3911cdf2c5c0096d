package node_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	workqueue "github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/node/offsets"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/schedule"
)

// queueState is what a node says about the first queue of the topic.
type queueState struct {
	first, end int64
	offset     int64 // of the group; none if it has no offset
	received   int64 // by the work queue
}

const (
	none    = -1
	workers = "workers"
)

// unchanged are the answers of a new pair.
var unchanged = queueState{first: 0, end: 9, offset: 2, received: 3}

// stateChange changes one of the states that nodes share, by a record.
type stateChange struct {
	apply func(*member) error
	want  queueState
	// isRefusable is set if a full disk may refuse the change, because it frees nothing at the slave.
	isRefusable bool
}

var stateChanges = map[string]stateChange{
	"trim": {
		apply: func(m *member) error { return m.Store().Trim(m.t.Context(), topic, 0, 2) },
		want:  queueState{first: 2, end: 9, offset: 2, received: 3}, isRefusable: true,
	},
	"deletion of a topic": {
		apply: func(m *member) error { return m.DeleteTopic(m.t.Context(), topic) },
		want:  queueState{offset: none},
	},
	"deletion of a queue": {
		apply: func(m *member) error { return m.Store().DeleteQueue(m.t.Context(), topic, 0) },
		want:  queueState{offset: 0},
	},
	"commit": {
		apply: func(m *member) error {
			c := &warmlog.Commit{Topic: topic, Group: group, From: 2, To: 7}
			_, err := m.Put(m.t.Context(), warmlog.PutOptions{Commit: c}, &message.Message{Topic: "totals"})
			return err
		},
		want: queueState{end: 9, offset: 7, received: 3}, isRefusable: true,
	},
	"journal": {
		apply: func(m *member) error {
			return m.work(func(g *workqueue.Group) error { return g.Seek(m.t.Context(), topic, 0, 9) })
		},
		want: queueState{end: 9, offset: 2, received: 9}, isRefusable: true,
	},
}

// work calls f with the work queue of the topic.
func (m *member) work(f func(*workqueue.Group) error) error {
	scheduler, err := schedule.Open(m.Store(), schedule.Options{})
	if err != nil {
		return err
	}
	g, err := workqueue.Open(scheduler, workers, workqueue.Options{Topics: []string{topic}})
	if err == nil {
		err = f(g)
	}
	return errors.Join(err, scheduler.Close())
}

func (m *member) answers() (a queueState) {
	m.t.Helper()
	ctx := m.t.Context()
	var err error
	if a.first, a.end, err = m.Store().QueueBounds(ctx, topic, 0); !errors.Is(err, warmlog.ErrUnknownQueue) {
		storetest.Must(m.t, err)
	}
	offset, found, err := m.Offset(ctx, topic, group, 0)
	if a.offset = offset; !found {
		a.offset = none
	}
	storetest.Must(m.t, errors.Join(err, journal.Read(ctx, m.Store(), func(st *journal.State) error {
		cursor, _ := st.Table(journal.Key{Kind: journal.Cursors, Group: workers, Topic: topic}).First()
		a.received = cursor.Value
		return nil
	})))
	return a
}

// onOwnDisk puts a node on a small disk that a test can fill.
func onOwnDisk(m *member) { m.dir = filepath.Join(disktest.Tmpfs.New(m.t, 16), "store") }

// openUnchanged opens a pair that has the answers in unchanged.
func openUnchanged(t *testing.T, settings ...setting) (a, b *member) {
	t.Helper()
	a, b = openPair(t, append(settings, smallSegments, withoutSaves)...)
	a.put(0, "kept", int(unchanged.end))
	a.commit(unchanged.offset)
	storetest.Must(t, a.FlushOffsets(t.Context()))
	seek := func(g *workqueue.Group) error { return g.Seek(t.Context(), topic, 0, unchanged.received) }
	storetest.Must(t, a.work(seek))
	b.follows(a)
	agree(unchanged, a, b)
	return a, b
}

// agree waits until all nodes give some answers, and checks that the exchange of their tables leaves it at that.
func agree(want queueState, all ...*member) {
	all[0].t.Helper()
	for _, m := range all {
		waitfor.Equal(m.t, "the answers of "+m.self().Name, want, m.answers)
	}
	time.Sleep(3 * time.Second)
	for _, m := range all {
		if got := m.answers(); got != want {
			m.t.Fatalf("%s has changed its answers from %+v to %+v", m.self().Name, want, got)
		}
	}
}

// kill replaces the files of a node by those that a kill would leave.
func (m *member) kill() {
	m.t.Helper()
	killed := storetest.CopyRunning(m.t, m.dir)
	m.close()
	m.dir = killed
}

// pad appends some bytes to another topic.
func (m *member) pad(size int) {
	m.t.Helper()
	for range size >> 10 {
		_, err := m.Append(m.t.Context(), &message.Message{Topic: "padding", Body: make([]byte, 1<<10)})
		storetest.Must(m.t, err)
	}
}

// mishap makes a change at a new pair, with something that can happen to a log. It returns the nodes, and the answers
// that both must give.
type mishap func(*testing.T, stateChange) (master, slave *member, want queueState)

var mishaps = map[string]mishap{
	"kill": func(t *testing.T, c stateChange) (*member, *member, queueState) {
		a, b := openUnchanged(t, synchronous)
		storetest.Must(t, c.apply(a))
		b.kill()
		a.kill()
		return a.open(), b.open(), c.want
	},
	"lost epoch": func(t *testing.T, c stateChange) (*member, *member, queueState) {
		a, b := openUnchanged(t)
		b.close()
		storetest.Must(t, c.apply(a))
		agree(c.want, a)
		a.close()
		storetest.Must(t, b.open().Promote(t.Context(), true))
		a.rejoin(b)
		return b, a, unchanged
	},
	"epoch lost by a slave that has the table": func(t *testing.T, c stateChange) (*member, *member, queueState) {
		a, b := openUnchanged(t, onOwnDisk)
		filler := storetest.FillDisk(t, b.Store(), filepath.Dir(b.dir)) // keeps the slave from the record
		b.close()
		a.pad(16 * smallSegment)
		storetest.Must(t, c.apply(a))
		b.open()
		waitfor.True(t, "the table of the master", func() bool {
			_, found := b.Replication().Document(offsets.DocumentPrefix + a.self().Name)
			return found
		})
		agree(unchanged, b)
		a.close()
		disktest.Free(t, filler)
		storetest.Must(t, b.Promote(t.Context(), true))
		a.rejoin(b)
		return b, a, unchanged
	},
	"start-over": func(t *testing.T, c stateChange) (*member, *member, queueState) {
		a, b := openUnchanged(t)
		b.close()
		storetest.Must(t, c.apply(a))
		_, changed := a.Store().Bounds()
		a.pad(4 * smallSegment)
		storetest.Must(t, a.Store().SetRetention(warmlog.Retention{MaxBytes: 2 * smallSegment}))
		storetest.Must(t, a.work(func(*workqueue.Group) error { // the scheduler moves the journal
			_, err := a.Store().Retain(t.Context())
			return err
		}))
		if first, _ := a.Store().Bounds(); first < changed {
			t.Fatalf("the log begins at %d, before the change at %d", first, changed)
		}
		c.want.first = c.want.end
		return a, b.open(), c.want
	},
	"repair": func(t *testing.T, c stateChange) (*member, *member, queueState) {
		a, b := openUnchanged(t, synchronous)
		_, from := a.Store().Bounds()
		storetest.Must(t, c.apply(a))
		a.pad(2 << 10)
		b.follows(a)
		var bodies []int64
		for v, err := range b.Store().Records(t.Context(), from) {
			if storetest.Must(t, err); string(v.Topic()) == warmlog.JournalTopic {
				bodies = append(bodies, v.PhysicalOffset()+int64(bytes.Index(v.Raw(), v.Body())))
			}
		}
		b.close()
		for _, at := range bodies {
			storetest.FlipInLog(t, b.dir, smallSegment, at)
		}
		paths := layout.Store(b.dir) // without its snapshots, the slave depends on the records
		snapshots := []string{paths.Deleted(), paths.Offsets(), paths.Offsets() + ".bak", paths.ConsumeQueue()}
		for _, path := range snapshots {
			storetest.Must(t, os.RemoveAll(path))
		}
		a.close()
		if b.open(); len(b.Store().Corruptions()) == 0 || b.answers() == c.want {
			t.Fatalf("the slave answers %+v with the corruption %v", b.answers(), b.Store().Corruptions())
		}
		b.follows(a.open())
		waitfor.Equal(t, "corrupt parts", 0, func() int { return len(b.Store().Corruptions()) })
		return a, b, c.want
	},
	"full disk": func(t *testing.T, c stateChange) (*member, *member, queueState) {
		a, b := openUnchanged(t, synchronous, onOwnDisk)
		var fillers []string
		for _, m := range []*member{b, a} {
			storetest.Must(t, m.Store().Checkpoint(t.Context()))
			fillers = append(fillers, storetest.FillDisk(t, m.Store(), filepath.Dir(m.dir)))
		}
		for err := error(nil); err == nil; { // the log has some space allocated
			_, err = a.Append(t.Context(), &message.Message{Topic: "padding", Body: make([]byte, 100)})
		}
		if err := c.apply(a); err != nil && c.isRefusable {
			c.want = unchanged
		} else {
			storetest.Must(t, err)
		}
		agree(c.want, a, b)
		for _, filler := range fillers {
			disktest.Free(t, filler)
		}
		return a, b, c.want
	},
}

func TestReplicasAgreeOnEachStateAfterEachMishap(t *testing.T) {
	for name, happen := range mishaps {
		t.Run(name, func(t *testing.T) {
			bubble.Each(t, stateChanges, func(t *testing.T, c stateChange) {
				master, slave, want := happen(t, c)
				slave.follows(master)
				agree(want, master, slave)
				waitfor.Success(t, "the promotion", func() error { return slave.Promote(t.Context(), false) })
				master.follows(slave)
				agree(want, master, slave)
			})
		})
	}
}
