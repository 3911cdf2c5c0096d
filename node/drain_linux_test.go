package node_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	workqueue "github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/schedule"
)

const (
	// The results of a segment of 1 MiB need more than the margin of such a disk.
	drainDiskMegabytes = 16
	drainInputBytes    = 16 << 10
	drainResults       = "totals"
)

// pipeline is a consumer with results whose input fills a disk.
type pipeline struct {
	resultBytes int               // for each message
	callers     int32             // 0: one
	queueOf     func(i int) int32 // nil: queue 0
	isQueue     bool              // the group is a work queue
	restarts    bool              // on the full disk
	isCrowded   bool              // another program takes the rest of the small disk
	slave       string            // the disk of the slave: "equal" or "smaller"; empty: no slave
}

// fullPipeline is a master that refuses producers.
type fullPipeline struct {
	pipeline
	*member
	workers *workqueue.Group
	inputs  int64
}

// lateQueues gives the first segments to queue 0, so that the other queues keep none of them.
func lateQueues(i int) int32 { return int32(min(i/200, 1) * (1 + i%7)) }

func spread(i int) int32 { return int32(i % 64) }

func (p pipeline) fillDisk(t *testing.T) *fullPipeline {
	master, slave := newPair(t, func(m *member) {
		m.options.Store.Retention = warmlog.Retention{TrimConsumed: []string{topic}, Interval: 20 * time.Millisecond}
		m.options.Store.Limits.MemoryMessages, m.options.Store.Limits.DiskMessages = 4, 4
	})
	f, disk, small := &fullPipeline{pipeline: p, member: master}, disktest.Tmpfs.New(t, drainDiskMegabytes), master
	switch p.slave {
	case "smaller":
		small = slave
	case "equal":
		slave.dir = filepath.Join(disktest.Tmpfs.New(t, drainDiskMegabytes), "store")
	}
	small.dir = filepath.Join(disk, "store")
	if p.slave != "" {
		master.with(synchronous).options.Replication.AckTimeout = time.Second
		slave.open()
	}
	f.start()
	for i := 0; ; i++ {
		if p.isCrowded && i == 200 {
			storetest.FillDisk(t, small.Store(), disk)
		}
		input := &message.Message{Topic: topic, Body: make([]byte, drainInputBytes)}
		if p.queueOf != nil {
			input.QueueID = p.queueOf(i)
		}
		placed, err := f.Append(t.Context(), input)
		if placed.Size > 0 {
			f.inputs++
		}
		if errors.Is(err, warmlog.ErrNoSpace) || p.slave == "smaller" && errors.Is(err, replication.ErrTooFew) {
			break
		} else if !errors.Is(err, replication.ErrNotHeld) {
			storetest.Must(t, err)
		}
	}
	if p.restarts {
		f.close()
		f.start()
	}
	return f
}

func (p *fullPipeline) start() {
	waitfor.Call(p.t, "the master", p.open().Ready)
	if !p.isQueue {
		return
	}
	scheduler, err := schedule.Open(p.Store(), schedule.Options{})
	storetest.Must(p.t, err)
	p.t.Cleanup(func() { _ = scheduler.Close() })
	o := workqueue.Options{Topics: []string{topic}, AckWait: forever, DeadLetterTopic: drainResults}
	p.workers, err = workqueue.Open(scheduler, group, o)
	storetest.Must(p.t, err)
}

// runUntil runs the callers until a condition holds.
func (p *fullPipeline) runUntil(what string, condition func() bool) {
	ctx, stop := context.WithCancel(p.t.Context())
	var callers sync.WaitGroup
	defer callers.Wait()
	defer stop()
	work := consumeWithResults
	if p.isQueue {
		work = forwardEach
	}
	for caller := range max(p.callers, 1) {
		callers.Go(func() {
			if err := work(ctx, p, caller); ctx.Err() == nil {
				p.t.Error(err)
			}
		})
	}
	waitfor.State(p.t, what, func() (any, bool) {
		return []any{p.results(), p.inputs, p.Store().Health()}, condition() || p.t.Failed()
	})
}

func (p *fullPipeline) results() int64 {
	end, _ := p.Store().QueueEnd(p.t.Context(), drainResults, 0) // 0 if it is unknown
	return end
}

func (p *fullPipeline) result() *message.Message {
	return &message.Message{Topic: drainResults, Body: make([]byte, p.resultBytes)}
}

func (p *fullPipeline) stall() *warmlog.Condition {
	return storetest.Condition(p.Store(), warmlog.ResultsTooLarge, p.Store().Dir())
}

func consumeWithResults(ctx context.Context, p *fullPipeline, caller int32) error {
	o := node.ConsumeOptions{Topic: topic, Group: group, Results: new(node.Results)}
	if p.callers > 0 {
		o.Queues = []int32{caller}
	}
	return p.Consume(ctx, o, func(records []message.View) error {
		for range records {
			o.Results.Add(p.result())
		}
		return nil
	})
}

// forwardEach is a worker that takes no other message while a Forward finds no space.
func forwardEach(ctx context.Context, p *fullPipeline, _ int32) error {
	var b workqueue.Batch
	defer b.Release()
	for {
		if err := p.workers.Pull(ctx, 3, &b); err != nil {
			return err
		}
		for _, lease := range b.Leases {
			err := p.workers.Forward(ctx, lease, p.result())
			for ctx.Err() == nil && (errors.Is(err, warmlog.ErrNoSpace) || errors.Is(err, replication.ErrTooFew)) {
				wake.Pause(ctx, 5*time.Millisecond)
				err = p.workers.Forward(ctx, lease, p.result())
			}
			if err != nil && !errors.Is(err, replication.ErrNotHeld) {
				return err
			}
		}
	}
}

func TestResultsDrainAFullDisk(t *testing.T) {
	t.Parallel()
	const most, tiny = drainInputBytes * 6 / 10, 10
	storetest.Each(t, map[string]pipeline{
		"a loop":                   {resultBytes: most, queueOf: lateQueues},
		"a loop after a restart":   {resultBytes: most, queueOf: lateQueues, restarts: true},
		"64 loops":                 {resultBytes: most / 4, queueOf: spread, callers: 64},
		"loops of late queues":     {resultBytes: most, queueOf: lateQueues, callers: 8},
		"a loop on a crowded disk": {resultBytes: tiny, isCrowded: true},
		"a loop, equal slave":      {resultBytes: most, queueOf: lateQueues, slave: "equal"},
		"a loop, smaller slave":    {resultBytes: most / 2, queueOf: lateQueues, slave: "smaller"},
		"a loop, crowded slave":    {resultBytes: tiny, slave: "smaller", isCrowded: true},

		"a worker":                   {isQueue: true, resultBytes: most, queueOf: spread},
		"a worker after a restart":   {isQueue: true, resultBytes: most, queueOf: lateQueues, restarts: true},
		"64 workers":                 {isQueue: true, resultBytes: most, queueOf: lateQueues, callers: 64},
		"a worker on a crowded disk": {isQueue: true, resultBytes: tiny, isCrowded: true},
		"a worker, equal slave":      {isQueue: true, resultBytes: most, queueOf: spread, slave: "equal"},
		"a worker, smaller slave":    {isQueue: true, resultBytes: most / 2, queueOf: spread, slave: "smaller"},
	}, func(t *testing.T, row pipeline) {
		if row.slave != "" {
			long.Slow(t)
		}
		p := row.fillDisk(t)
		p.runUntil("a result for each message", func() bool { return p.results() >= p.inputs })
		if results := p.results(); results != p.inputs {
			t.Errorf("%d messages have %d results", p.inputs, results)
		}
		waitfor.True(t, "space for producers", func() bool {
			_, err := p.Append(t.Context(), &message.Message{Topic: topic})
			return err == nil && p.stall() == nil
		})
	})
}

func TestConditionReportsResultsThatAreTooLarge(t *testing.T) {
	t.Parallel()
	storetest.Each(t, map[string]pipeline{
		"a loop":   {resultBytes: 3 * drainInputBytes},
		"a worker": {resultBytes: 3 * drainInputBytes, isQueue: true},
	}, func(t *testing.T, row pipeline) {
		p := row.fillDisk(t)
		p.runUntil("the condition", func() bool { return p.stall() != nil })
		if err := p.Store().Health(); err == nil || !strings.Contains(err.Error(), group) {
			t.Errorf("Health does not name the group: %v", err)
		}
		end, err := p.Store().QueueEnd(t.Context(), topic, 0)
		storetest.Must(t, errors.Join(err, p.Trim(t.Context(), topic, 0, end)))
		waitfor.True(t, "the end of the condition", func() bool { return p.stall() == nil })
	})
}

// A node that refused producers below its limit would never delete a segment.
func TestProducersReachMaxBytesOnATightDisk(t *testing.T) {
	t.Parallel()
	m := newMember(t, "a", withoutSaves)
	m.dir = filepath.Join(disktest.Tmpfs.New(t, drainDiskMegabytes), "store")
	m.options.Store.Retention = warmlog.Retention{MaxBytes: (drainDiskMegabytes-2)<<20 + 100}
	m.options.Store = storetest.ManualRetention(m.options.Store)
	waitfor.Call(t, "the master", m.open().Ready)
	var err error
	for err == nil {
		_, err = m.Append(t.Context(), &message.Message{Topic: topic, Body: make([]byte, drainInputBytes)})
	}
	if deleted, failure := m.Store().Retain(t.Context()); len(deleted) == 0 {
		t.Errorf("nothing is deleted (%v), and producers get: %v", failure, err)
	}
}

func TestFullNodeStillRecognizesDuplicates(t *testing.T) {
	t.Parallel()
	m := newMember(t, "a", withoutSaves)
	m.dir = filepath.Join(disktest.Tmpfs.New(t, 4), "store")
	m.options.Store.Deduplication.Window = forever
	waitfor.Call(t, "the master", m.open().Ready)
	keyed := &message.Message{Topic: topic, UniqueKey: "first", Body: make([]byte, drainInputBytes)}
	_, err := m.Append(t.Context(), keyed)
	for err == nil {
		_, err = m.Append(t.Context(), &message.Message{Topic: topic, Body: keyed.Body})
	}
	if placed, err := m.Append(t.Context(), keyed); err != nil || !placed.Duplicate {
		t.Errorf("the retry gets %+v, %v", placed, err)
	}
	keyed.UniqueKey = "second"
	if _, err := m.Append(t.Context(), keyed); !errors.Is(err, warmlog.ErrNoSpace) {
		t.Errorf("a new key gets %v", err)
	}
}

func TestMasterAboveItsLimitRecognizesTheDuplicatesOfManyCallers(t *testing.T) {
	t.Parallel()
	const callers = 64
	m, slave := newPair(t, func(m *member) {
		m.options.Store.Deduplication.Window = time.Hour
		m.options.Replication.Acks = 1
	})
	m.open()
	slave.open()
	waitfor.Call(t, "the master", m.Ready)
	send := func(key string, caller int) (warmlog.Appended, error) {
		return m.Append(t.Context(), &message.Message{Topic: topic, UniqueKey: fmt.Sprint(key, caller)})
	}
	var first [callers]warmlog.Appended
	for caller := range first {
		var err error
		first[caller], err = send("first", caller)
		storetest.Must(t, err)
	}
	storetest.Must(t, m.Store().SetRetention(warmlog.Retention{RefuseAbove: 1}))
	waitfor.True(t, "a disk above its limit", func() bool { return errors.Is(m.Store().Health(), warmlog.ErrNoSpace) })
	var all sync.WaitGroup
	for caller, want := range first {
		all.Go(func() {
			if _, err := send("second", caller); !errors.Is(err, warmlog.ErrNoSpace) {
				t.Errorf("a new key gets %v", err)
			}
			if got, err := send("first", caller); err != nil || !got.Duplicate || got.QueueOffset != want.QueueOffset {
				t.Errorf("the retry gets %+v, %v, want the place %+v", got, err, want)
			}
		})
	}
	all.Wait()
}

// The duplicate is left out, so another record begins the append.
func TestResultsAfterADuplicateUseTheReserve(t *testing.T) {
	t.Parallel()
	ctx, disk := t.Context(), disktest.Tmpfs.New(t, drainDiskMegabytes)
	m, _ := newPair(t, func(m *member) { m.options.Store.Deduplication.Window = time.Hour })
	m.dir = filepath.Join(disk, "store")
	waitfor.Call(t, "the master", m.open().Ready)
	duplicate := &message.Message{Topic: drainResults, UniqueKey: "key"}
	input := &message.Message{Topic: topic, Body: make([]byte, drainInputBytes)}
	_, err := m.Put(ctx, warmlog.PutOptions{}, duplicate, input)
	storetest.Must(t, err)
	m.pull(0) // results drain a disk only if their input is in its queue
	storetest.Must(t, m.Commit(topic, group, 0, 0))
	storetest.FillDisk(t, m.Store(), disk)
	for err == nil {
		_, err = m.Append(ctx, input)
	}
	if !errors.Is(err, warmlog.ErrNoSpace) {
		t.Fatal(err)
	}

	commit := &warmlog.Commit{Topic: topic, Group: group, To: 1}
	result := &message.Message{Topic: drainResults, Body: make([]byte, drainInputBytes)}
	placed, err := m.Put(ctx, warmlog.PutOptions{Commit: commit}, duplicate, result)
	if err != nil || !placed[0].Duplicate || placed[1].Duplicate {
		t.Errorf("%+v, %v", placed, err)
	}
}
