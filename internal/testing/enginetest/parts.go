package enginetest

import (
	"context"
	"errors"
	"io/fs"
	"math"
	"sync/atomic"
	"testing"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/files/topicwatch"
	"github.com/warmlog/warmlog/internal/files/waiters"
	"github.com/warmlog/warmlog/internal/store/age"
	"github.com/warmlog/warmlog/internal/store/checkpoint"
	"github.com/warmlog/warmlog/internal/store/dispatch"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/indexer"
	"github.com/warmlog/warmlog/internal/store/record"
	"github.com/warmlog/warmlog/internal/store/rewinds"
	"github.com/warmlog/warmlog/internal/store/segments"
	"github.com/warmlog/warmlog/internal/store/sources"
	"github.com/warmlog/warmlog/internal/store/statelog"
	"github.com/warmlog/warmlog/internal/store/tombstone"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/view"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// Parts are the parts of a store below retention. None of their loops runs.
type Parts struct {
	*Log
	Health     *health.Monitor
	Tombstones *tombstone.Table
	Indexer    *indexer.Indexer
	Dispatcher *dispatch.Dispatcher
	Role       getmessage.Role
	nextOwn    [work.DeletionQueue + 1]int64 // see AppendOwn

	// These are nil in a read-only store.
	State       *checkpoint.StateFile
	Checkpoints *checkpoint.Writer
}

// NewParts returns the parts of an empty, writable store in a temporary directory.
func NewParts(t testing.TB) *Parts {
	t.Helper()
	p := OpenParts(t, layout.Store(t.TempDir()), false)
	replay := p.Dispatcher.BeginReplay(dispatch.ReplayStart{StateTrusted: true})
	start := indexer.Start{RemoveFrom: math.MaxInt64, QueueFileSize: p.Dispatcher.QueueFileSize()}
	Must(t, p.Indexer.Open(t.Context(), start))
	Must(t, replay.Finish(t.Context(), 0, nil))
	p.Start(t, 0)
	return p
}

// OpenParts opens the parts of a master in a directory, as Open does before recovery. The test closes them.
func OpenParts(t testing.TB, paths layout.Store, readOnly bool) *Parts {
	t.Helper()
	p := &Parts{Log: OpenLog(t, paths), Role: getmessage.Master}
	role := func() getmessage.Role { return p.Role }
	noQueue := func(string, int32) getmessage.Queue { return nil }
	polls := &topicwatch.Waiters{Waiters: waiters.New(noQueue, role)}
	t.Cleanup(polls.Close)
	p.Health = health.New(health.Options{Paths: paths, Log: p.Log.Log, Clock: p.Clock, Logger: Logger})
	var err error
	p.Tombstones, err = tombstone.Open(tombstone.Options{Paths: paths, ReadOnly: readOnly})
	Must(t, err)
	files, rewindList := mapfile.NewCache(0), rewinds.NewList()
	p.Indexer = indexer.New(indexer.Options{
		Dir: paths.Index(), Records: segments.Reader{Log: p.Log.Log, Corrupt: p.Corrupt},
		Rewinds: rewindList, Files: files, Entries: 8, Health: p.Health,
	})
	p.Dispatcher, err = dispatch.Open(dispatch.Options{
		Paths: paths, Log: p.Log.Log, Files: files, ReadOnly: readOnly, Corrupt: p.Corrupt,
		QueueFileSize: 4 * consumequeue.EntrySize, Indexer: p.Indexer, Rewinds: rewindList, Tombstones: p.Tombstones,
		Waiters: polls, Health: p.Health, Logger: Logger, Closed: new(atomic.Bool), Role: role,
		Truncated: func(int64) {},
	})
	Must(t, err)
	t.Cleanup(func() {
		p.Dispatcher.CloseQueues()
		_ = p.Indexer.Close() // the test may have removed its files
	})
	if !readOnly {
		p.openCheckpoints(t)
	}
	return p
}

func (p *Parts) openCheckpoints(t testing.TB) {
	t.Helper()
	var err error
	p.State, err = checkpoint.OpenStateFile(p.Paths, Logger)
	Must(t, err)
	t.Cleanup(func() { Must(t, p.State.Close()) })
	previous, err := layout.ReadCheckpoint(p.Paths.Checkpoint())
	if !errors.Is(err, fs.ErrNotExist) {
		Must(t, err)
	}
	p.Checkpoints = checkpoint.NewWriter(checkpoint.Options{
		Paths: p.Paths, State: p.State, Log: p.Log.Log, Dispatcher: p.Dispatcher, Health: p.Health, Logger: Logger,
		Previous: previous,
	})
}

// Start opens the log for appends at its end, after recovery.
func (p *Parts) Start(t testing.TB, end int64) {
	t.Helper()
	p.StartAppender(t, end)
	p.Health.Start(p.Appender)
	p.Dispatcher.Start(p.Appender)
	p.Checkpoints.Start(p.Appender)
}

func (p *Parts) records() *record.Source {
	return &record.Source{
		Log: p.Log.Log, LastRewind: p.Dispatcher.LastRewind,
		AwaitRepair: func(context.Context, int64) (bool, error) { return false, nil },
	}
}

// States returns a new log of states. No record is repaired.
func (p *Parts) States() *statelog.Log {
	flush := func(ctx context.Context, to int64) error { return p.Appender.Commit(ctx, to) }
	return statelog.New(statelog.Options{
		Paths: p.Paths, Records: p.records(), Dispatcher: p.Dispatcher, Logger: Logger, Flush: flush,
	})
}

// View returns the view of readers, and its table of trims. No record is repaired.
func (p *Parts) View() (*view.Queues, *trim.Table) {
	trims := trim.NewTable(trim.Options{
		Paths: p.Paths, Log: p.Log.Log, States: p.States(), Dispatcher: p.Dispatcher, Logger: Logger,
		WhileOpen: func(f func() error) error { return f() },
	})
	o := view.Options{Dispatcher: p.Dispatcher, Tombstones: p.Tombstones, Trims: trims, Records: p.records()}
	o.Sources = sources.New(sources.Options{Log: p.Log.Log})
	return view.New(o), trims
}

// Timeline returns the timeline of a log with an appender.
func (p *Parts) Timeline() *age.Timeline {
	t := age.Open(age.Options{
		Paths: p.Paths, Log: p.Log.Log, Logger: Logger, End: p.Appender.End, LastFall: p.Dispatcher.TimeFall,
		Clock: p.Clock,
	})
	p.Appender.TimeFell = t.NoteAppendedFall
	return t
}

// Dispatch is Append followed by the dispatch of the whole log.
func (p *Parts) Dispatch(t testing.TB, queue int32, n int) []commitlog.Record {
	t.Helper()
	records := p.Append(t, queue, n)
	waitfor.Call(t, "dispatch", p.Dispatcher.AwaitVisible)
	return records
}

// Queue returns a queue of Topic.
func (p *Parts) Queue(id int32) *consumequeue.Queue { return p.Dispatcher.EnsureQueue(Topic, id) }

// Delete appends the record that deletes a queue of Topic, and returns its tombstone.
func (p *Parts) Delete(t testing.TB, id int32) consumequeue.Deletion {
	t.Helper()
	var list []consumequeue.Deletion
	record := tombstone.Batches(Topic, []int32{id}, SegmentSize)[0][0]
	p.AppendOwn(t, record, func(b []byte) { list = p.Dispatcher.BeginGenerations(b) })
	p.Next[id] = 0
	return list[0]
}

// AppendOwn appends and syncs a record of work.JournalTopic. effect may be nil.
func (p *Parts) AppendOwn(t testing.TB, m *message.Message, effect generation.Effect) commitlog.Record {
	t.Helper()
	m.BornHost = host
	records := []commitlog.Record{{Data: message.AppendRecord(nil, m, host, false), Queue: &p.nextOwn[m.QueueID]}}
	records[0].Effect = effect
	Must(t, p.Appender.Append(records, p.Now.UnixMilli()))
	Must(t, p.Appender.Commit(t.Context(), p.Appender.End()))
	return records[0]
}

// CheckBounds checks the offset of the first message of a queue, and the offset after its last one.
func (p *Parts) CheckBounds(t testing.TB, queue int32, wantMin, wantMax int64) {
	t.Helper()
	low, end, err := p.Queue(queue).Bounds(t.Context())
	if err != nil || low != wantMin || end != wantMax {
		t.Errorf("queue %d contains %d to %d, want %d to %d; error: %v", queue, low, end, wantMin, wantMax, err)
	}
}
