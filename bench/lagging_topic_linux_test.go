package bench

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/backlog"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/pagecache"
	"github.com/warmlog/warmlog/schedule"
)

const (
	laggingTopic = "topic0"
	laggingGroup = "billing"
	// The stores get the threshold and the read-ahead of a container with this memory.
	laggingMemory = 512 << 20
)

// lagging is a row of BenchmarkLaggingTopic.
type lagging struct {
	neighbours
	topics, queues int   // all topics get the same traffic; the queues are those of the one that lags
	body           int   // bytes
	bytes          int64 // of the log, without its resident end
	isPair         bool
	measureRun     func() backlog.Figures
	// drain passes the records of the lagging topic to use, until ctx ends.
	drain func(ctx context.Context, n *node.Node, use func([]message.View)) error
}

var laggingRows = []struct {
	name   string
	change func(*lagging)
}{
	{"1of10", func(*lagging) {}},
	{"1of10,noCache", func(l *lagging) { l.store.BacklogCacheBytes = -1 }},
	{"1of10,tenthOfTheBacklog", func(l *lagging) { l.bytes /= 10 }},
	{"1of20,body=1024", func(l *lagging) { l.topics, l.body = 20, 1024 }},
	{"queues=1000", func(l *lagging) { l.queues = 1000 }},
	{"queues=1000,noCache", func(l *lagging) { l.queues, l.store.BacklogCacheBytes = 1000, -1 }},
	{"workQueue", func(l *lagging) { l.drain = drainJobs }},
	{"pair", func(l *lagging) { l.isPair = true }},
	{"whileCopying,Flushed", func(l *lagging) { l.measureRun = l.sendWhileCopying }},
}

// BenchmarkLaggingTopic measures how fast a group that was stopped reads one topic of many from a cloud volume, beside
// the producers of BenchmarkNeighbours. The floor is the same store without its backlog cache.
//
// The group stops while 3.3 GiB are appended to topics with equal traffic, and the nodes then restart without their
// page cache. The row whileCopying needs -backlog.phase 20s. A sixth of its messages go to the topic of a group that
// first keeps up, and then lags.
func BenchmarkLaggingTopic(b *testing.B) {
	rows, bytes := laggingRows, int64(3200<<20)
	if testing.Short() {
		rows, bytes = rows[:1], 64<<20
	}
	for _, row := range rows {
		b.Run(row.name, func(b *testing.B) {
			l := &lagging{topics: 10, queues: 2, body: 4096, bytes: bytes, drain: drainByConsume}
			l.neighbours = neighbours{B: b, Neighbours: backlog.BasicNeighbours, durability: warmlog.Written}
			l.store.Memory.Bytes = laggingMemory / 100 * pagecache.DefaultRatio
			l.store.ReadAheadBytes = laggingMemory / 16
			l.measureRun = l.stopAndReturn
			row.change(l)
			backlog.ReportMediansOf(b, backlog.NeighboursRuns, l.measureRun)
		})
	}
}

// stopAndReturn writes the backlog, restarts the nodes without their page cache, and measures the group's return.
func (l *lagging) stopAndReturn() (f backlog.Figures) {
	dirs := []string{l.newDisk()}
	if l.isPair {
		dirs = append(dirs, l.newDisk())
	}
	var messages int64
	l.withNodes(dirs, func(nodes ...*node.Node) { messages = l.fill(nodes) })
	for _, dir := range dirs {
		(&backlog.Log{Dir: dir, Bytes: min(l.bytes, 1<<30)}).Evict(l)
	}
	l.withNodes(dirs, func(nodes ...*node.Node) { f = l.measureDrain(nodes, dirs[len(dirs)-1], messages) })
	return f
}

// withNodes calls use with a node alone, or with a master and its slave.
func (l *lagging) withNodes(dirs []string, use func(...*node.Node)) {
	if l.isPair {
		l.withPair(dirs[0], dirs[1], func(master, slave *node.Node) { use(master, slave) })
		return
	}
	n, err := node.Open(l.Context(), dirs[0], node.Options{Store: l.storeOptions()})
	check(l, err)
	defer func() { check(l, n.Close()) }()
	use(n)
}

// fill stops the group, and appends the log. It returns the number of the topic's messages before its resident end.
func (l *lagging) fill(nodes []*node.Node) (messages int64) {
	master := nodes[0]
	check(l, master.CreateTopic(l.Context(), node.Topic{Name: laggingTopic, Queues: int32(l.queues)}))
	ctx, stop := context.WithCancel(l.Context())
	var next []func() *message.Message
	for i := range l.topics {
		shape := backlog.Shape{Queues: 2, Body: l.body}
		if i == 0 {
			shape.Queues = l.queues
		}
		next = append(next, shape.Messages(fmt.Sprint("topic", i)))
	}
	_, err := master.Append(ctx, next[0]())
	check(l, err)
	if err := l.drain(ctx, master, func([]message.View) { stop() }); !errors.Is(err, context.Canceled) {
		l.Fatal(err)
	}
	check(l, master.FlushOffsets(l.Context()))
	batch := make([]*message.Message, l.topics)
	for end := int64(0); end < l.bytes+l.store.Memory.Bytes; {
		for i := range batch {
			batch[i] = next[i]()
		}
		at, err := master.Put(l.Context(), warmlog.PutOptions{Durability: warmlog.Written}, batch...)
		check(l, err)
		if end = at[0].PhysicalOffset; end < l.bytes {
			messages++
		}
	}
	_, end := master.Store().Bounds()
	for _, n := range nodes {
		waitfor.AtLeast(l, "dispatch", end, func() int64 { return n.Store().Stats().Dispatched })
		parts.Of(n.Store()).BacklogCache.Step(l.Context())
	}
	return messages
}

// measureDrain lets the group read some messages at the master. dir is on the disk that serves them.
func (l *lagging) measureDrain(nodes []*node.Node, dir string, messages int64) backlog.Figures {
	var bytes atomic.Int64
	var heap runtime.MemStats
	f := l.measure(nodeBroker{nodes[0]}, backlog.Job{Dir: dir, Bytes: bytes.Load, Run: func(ctx context.Context) error {
		drained, stop := context.WithCancel(ctx)
		defer stop()
		err := l.drain(drained, nodes[0], func(records []message.View) {
			for i := range records {
				bytes.Add(int64(records[i].Size()))
			}
			if messages -= int64(len(records)); messages <= 0 {
				stop()
			}
		})
		if drained.Err() != nil {
			return ctx.Err()
		}
		return err
	}})
	runtime.GC() // the blocks of the cache stay for two more seconds
	runtime.ReadMemStats(&heap)
	cold := nodes[len(nodes)-1].Store().Stats().Cold
	if f["received-MB/s"] == 0 { // a short backlog ends within the warm-up
		clear(f)
	}
	f["heap-MiB"], f["hit-share"] = float64(heap.HeapAlloc)/(1<<20), float64(cold.CacheHitBytes)/float64(bytes.Load())
	return f
}

func drainByConsume(ctx context.Context, n *node.Node, use func([]message.View)) error {
	o := node.ConsumeOptions{Topic: laggingTopic, Group: laggingGroup}
	return n.Consume(ctx, o, func(all []message.View) error {
		use(all)
		return nil
	})
}

// drainJobs leaves its scheduler open, so that the store knows the group.
func drainJobs(ctx context.Context, n *node.Node, use func([]message.View)) error {
	scheduler, err := schedule.Open(n.Store(), schedule.Options{})
	if err != nil {
		return err
	}
	workers, err := group.Open(scheduler, laggingGroup, group.Options{Topics: []string{laggingTopic}})
	var b group.Batch
	defer b.Release()
	for err == nil {
		if err = workers.Pull(ctx, 32, &b); err == nil {
			err = workers.Ack(ctx, b.Leases...)
			use(b.Records())
		}
	}
	return err
}

// withSideTopic is a broker that sends a further message to the lagging topic for each fifth one.
type withSideTopic struct {
	storeBroker
	sends *atomic.Int64
}

func (b withSideTopic) Send(ctx context.Context, m *message.Message) error {
	if b.sends.Add(1)%5 != 0 {
		return b.storeBroker.Send(ctx, m)
	}
	_, err := b.store.Put(ctx, warmlog.PutOptions{}, m, &message.Message{Topic: laggingTopic, Body: m.Body})
	return err
}

// sendWhileCopying measures Flushed sends, first while the group keeps up, and then while it lags.
func (l *lagging) sendWhileCopying() backlog.Figures {
	var offset atomic.Int64
	offset.Store(math.MaxInt64)
	l.durability = warmlog.Flushed
	l.store.Retention.Readers = func(topic string, _ int32) iter.Seq2[string, int64] {
		return func(yield func(string, int64) bool) { _ = topic == laggingTopic && yield(laggingGroup, offset.Load()) }
	}
	dir := l.newDisk()
	store, err := warmlog.Open(dir, l.storeOptions())
	check(l, err)
	defer func() { check(l, store.Close()) }()
	broker := withSideTopic{storeBroker{store}, new(atomic.Int64)}
	next := backlog.Shape{Queues: l.Queues, Body: 64 << 10}.Messages(backlog.Topic)
	for store.Stats().Written < l.store.Memory.Bytes {
		check(l, broker.Send(l.Context(), next()))
	}
	f := l.measure(broker, backlog.Job{Dir: dir, Run: func(ctx context.Context) error {
		offset.Store(0)
		<-ctx.Done()
		return ctx.Err()
	}})
	f["copied-MB"] = float64(store.Stats().Cold.CacheWrittenBytes) / 1e6
	return f
}
