package backlogcache_test

import (
	"fmt"
	"iter"
	"maps"
	"math"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/tempdir"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/pagecache"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	tempdir.HalfFull() // the stores stay on a disk, because a tmpfs cannot evict their pages
	goleak.VerifyTestMain(m)
}

const (
	topics  = 10
	queues  = 2 // of each topic
	body    = 1000
	horizon = 1 << 20
	segment = 2 << 20
	// most is the least share of a wholly copied topic that comes from the cache. Open can load the last segment.
	most = 0.7
	// upToDate is the offset of a group that keeps up with any queue.
	upToDate = math.MaxInt64
)

var must = storetest.Must

func topic(i int) string { return fmt.Sprint("topic", i) }

// withSmallHorizon returns the options of a store that copies what is a MiB behind its end.
func withSmallHorizon(o warmlog.Options) warmlog.Options {
	o.SegmentSize, o.QueueFileSize, o.NoIndex = segment, 20_000, true
	o.Memory = pagecache.ThresholdOptions{Bytes: horizon}
	parts.SetupOf(&o).MinHorizon = horizon
	return o
}

// fixture is a store whose ten topics get the same traffic, with groups that the test moves.
type fixture struct {
	*testing.T
	dir     string
	options warmlog.Options
	store   *warmlog.Store
	rounds  int64 // messages in each queue

	mu      sync.Mutex
	offsets map[string]map[string]int64 // by topic and group; the same in all queues
}

func newFixture(t *testing.T, o warmlog.Options) *fixture { return newFixtureIn(t, t.TempDir(), o) }

func newFixtureIn(t *testing.T, dir string, o warmlog.Options) *fixture {
	storetest.Prober(t)
	f := &fixture{T: t, dir: dir, offsets: map[string]map[string]int64{}}
	o.Retention.Readers = f.readers
	f.options = withSmallHorizon(storetest.ManualRetention(o))
	f.open()
	return f
}

func (f *fixture) open() { f.store = storetest.Create(f, f.dir, f.options) }

func (f *fixture) readers(topic string, _ int32) iter.Seq2[string, int64] {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.All(maps.Clone(f.offsets[topic]))
}

// move sets the offset of a group in all queues of some topics.
func (f *fixture) move(group string, offset int64, numbers ...int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, i := range numbers {
		if f.offsets[topic(i)] == nil {
			f.offsets[topic(i)] = map[string]int64{}
		}
		f.offsets[topic(i)][group] = offset
	}
}

// round returns the message at an offset of each queue.
func round(offset int64) (all []*message.Message) {
	for i := range topics * queues {
		all = append(all, storetest.Message(topic(i%topics), int32(i/topics), offset, body))
	}
	return all
}

// fill appends some MiB, and lets the cache do its work.
func (f *fixture) fill(mib int64) {
	for _, began := f.store.Bounds(); f.end() < began+mib<<20; f.rounds++ {
		for _, m := range round(f.rounds) {
			_, err := f.store.Append(f.Context(), m)
			must(f, err)
		}
	}
	step(f.T, f.store)
}

func step(t *testing.T, s *warmlog.Store) {
	must(t, s.Dispatch(t.Context()))
	parts.Of(s).BacklogCache.Step(t.Context())
}

func (f *fixture) end() int64 {
	_, end := f.store.Bounds()
	return end
}

func (f *fixture) stats() warmlog.ColdStats { return f.store.Stats().Cold }

// restart closes the store, calls meanwhile, and opens the store with nothing in the page cache.
func (f *fixture) restart(meanwhile func()) {
	must(f, f.store.Close())
	meanwhile()
	storetest.EvictStore(f, f.dir)
	f.open()
}

func nothing() {}

// files returns the paths of the cache's files.
func (f *fixture) files() []string { return filesOf(f.T, f.dir) }

func filesOf(t *testing.T, dir string) []string {
	all, err := filepath.Glob(filepath.Join(layout.Store(dir).BacklogCache(), "*"))
	must(t, err)
	return all
}

// checkSize compares the size that the store reports with the files, and returns it.
func (f *fixture) checkSize() (size int64) {
	f.Helper()
	for _, path := range f.files() {
		info, err := os.Stat(path)
		must(f, err)
		size += info.Size()
	}
	if got := f.stats().CacheBytes; got != size {
		f.Errorf("the store reports a cache of %d bytes, and its files have %d", got, size)
	}
	return size
}

// drain reads a topic as a group, checks each message, and returns the share of its bytes that came from the cache.
func (f *fixture) drain(group string, number int) (share float64) {
	f.Helper()
	before, total := f.stats().CacheHitBytes, int64(0)
	for id := range int32(queues) {
		bytes, err := f.readQueue(group, topic(number), id)
		must(f, err)
		total += bytes
	}
	return float64(f.stats().CacheHitBytes-before) / float64(total)
}

func (f *fixture) readQueue(group, topic string, id int32) (bytes int64, _ error) {
	next, _, err := f.store.QueueBounds(f.Context(), topic, id)
	var b getmessage.Batch
	defer b.Release()
	for err == nil && next < f.rounds {
		request := getmessage.Request{Group: group, Topic: topic, QueueID: id, Offset: next}
		if err = f.store.Get(f.Context(), &request, &b); err == nil && len(b.Records()) == 0 {
			err = fmt.Errorf("%s/%d at %d: %v", topic, id, next, b.Status)
		}
		for i := 0; i < len(b.Records()) && err == nil; i, next = i+1, next+1 {
			err = storetest.Check(&b.Records()[i], topic, id, next)
		}
		bytes += b.Bytes
	}
	return bytes, err
}

// expectShare fails unless a group gets about a share of a topic from the cache.
func (f *fixture) expectShare(group string, number int, low, high float64) {
	f.Helper()
	if share := f.drain(group, number); share < low || share > high {
		f.Errorf("%s got %.2f of %s from the cache, want %.2f to %.2f", group, share, topic(number), low, high)
	}
}

// newLagging returns a store with a log of 8 MiB, in which the group billing has not read topic 0.
func newLagging(t *testing.T, o warmlog.Options) *fixture {
	return newFixture(t, o).lag()
}

func (f *fixture) lag() *fixture {
	f.move("billing", 0, 0)
	f.fill(8)
	if f.checkSize() == 0 {
		f.Fatal("nothing was copied")
	}
	return f
}
