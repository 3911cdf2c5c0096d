package fuzz_test

import (
	"bytes"
	"iter"
	"maps"
	"math"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/pagecache"
)

const (
	laggingGroup = "g"
	laggingTopic = "t" // has two queues; all other records belong to fillerTopic
	fillerTopic  = "filler"
	wantedTag    = "a"
	// cacheBlock is the size that a block of a run exceeds only if it has one record.
	cacheBlock = 124 << 10
)

// cacheShape has the sizes of a log in bytes. A run covers half of the horizon, unless its segment ends earlier.
type cacheShape struct{ segment, horizon int64 }

// cacheShapes give many runs of one block, or few runs of several blocks.
var cacheShapes = []cacheShape{{200_000, 64 << 10}, {1<<20 + 1<<19 + 4097, 2 << 20}, {1 << 20, 2 << 20}}

// recordSizes include the header. Some fill a block exactly, alone or in pairs.
var recordSizes = []int64{150, 700, 3000, 20_000, cacheBlock / 2, cacheBlock/2 + 1, cacheBlock, cacheBlock + 1, 190_000}

func tagAt(offset int64) string { return []string{wantedTag, "b", "b", wantedTag, "c"}[offset%5] }

// laggingSlave is a store with a group that has read nothing, and the records that it must return.
type laggingSlave struct {
	cacheShape
	t       *testing.T
	dir     string
	store   *warmlog.Store
	records []message.View    // of the whole log, with those of deleted segments
	queues  [3][]message.View // those of laggingTopic, and that of fillerTopic
	version byte              // of new bodies
	holes   []int64           // physical offsets whose pages stay evicted
	runs    []cachedRun       // the intact ones
	spoiled map[string][]byte // the content of the other runs, by path
}

const fillerQueue = 2

func newLaggingSlave(t *testing.T, shape cacheShape) *laggingSlave {
	s := &laggingSlave{cacheShape: shape, t: t, dir: t.TempDir(), spoiled: map[string][]byte{}}
	s.open()
	s.appendSparse(3000, s.horizon)
	return s
}

func (s *laggingSlave) open() {
	// Flushed records are not written through a mapping, which would keep them resident.
	o := warmlog.Options{
		Role: getmessage.Slave, Durability: warmlog.Flushed, SegmentSize: s.segment, QueueFileSize: 20 * 1000,
		NoIndex: true, ReadAheadBytes: 6 << 20,
	}
	o.Memory.Bytes, parts.SetupOf(&o).MinHorizon = s.horizon, s.horizon
	o.Retention.Readers = func(topic string, _ int32) iter.Seq2[string, int64] {
		if topic != laggingTopic {
			return nil
		}
		return maps.All(map[string]int64{laggingGroup: 0})
	}
	s.store = storetest.Create(s.t, s.dir, storetest.ManualRetention(o))
	storetest.Must(s.t, parts.Of(s.store).SetVisibleLimit(math.MaxInt64))
}

func (s *laggingSlave) logStart() int64 { return parts.Of(s.store).Log.Min() }
func (s *laggingSlave) logEnd() int64   { return s.store.Stats().Written }
func (s *laggingSlave) hitBytes() int64 { return s.store.Stats().Cold.CacheHitBytes }

// recordShape is a record that is to be appended.
type recordShape struct {
	queue int32
	size  int64
}

// appendSparse appends at least some bytes, of which a fifth are records of a size in laggingTopic. Three of four of
// these go to queue 0, so that a run has both long and short queues.
func (s *laggingSlave) appendSparse(size, bytes int64) {
	var all []recordShape
	for size = min(size, s.horizon/8); bytes > 0; bytes -= 5 * size {
		all = append(all, recordShape{int32(len(all) / 2 % 4 / 3), size}, recordShape{fillerQueue, 4 * size})
	}
	s.append(all)
}

func (s *laggingSlave) pass() {
	s.append(slices.Repeat([]recordShape{{fillerQueue, s.horizon / 8}}, 9))
}

func (s *laggingSlave) append(shapes []recordShape) {
	var raw []byte
	start := s.logEnd()
	for _, shape := range shapes {
		if left := s.segment - (start+int64(len(raw)))%s.segment; shape.size+framing.BlankSize > left {
			blank := make([]byte, left)
			framing.PutBlank(blank, int32(left))
			raw = append(raw, blank...)
		}
		raw = append(raw, s.addRecord(shape, start+int64(len(raw)))...)
	}
	storetest.Must(s.t, parts.Of(s.store).AppendRaw(s.t.Context(), start, raw))
	s.settle()
}

// addRecord adds a record at a physical offset to the model, and returns its bytes.
func (s *laggingSlave) addRecord(shape recordShape, physical int64) []byte {
	offset := int64(len(s.queues[shape.queue]))
	m := message.Message{Topic: laggingTopic, QueueID: shape.queue, BornHost: storetest.Host, Tags: tagAt(offset)}
	if shape.queue == fillerQueue {
		m.Topic = fillerTopic
	}
	m.Body = bytes.Repeat([]byte{s.version}, int(shape.size)-len(message.AppendRecord(nil, &m, storetest.Host, false)))
	record := message.AppendRecord(nil, &m, storetest.Host, false)
	message.Stamp(record, offset, physical, s.store.Now().UnixMilli(), false)
	s.records = append(s.records, message.ViewOf(record))
	s.queues[shape.queue] = append(s.queues[shape.queue], message.ViewOf(record))
	return record
}

// settle lets the cache copy what is due. It then leaves only the bytes within the horizon resident, without the holes.
func (s *laggingSlave) settle() {
	storetest.Must(s.t, s.store.Dispatch(s.t.Context()))
	parts.Of(s.store).BacklogCache.Step(s.t.Context())
	end := s.logEnd()
	storetest.EvictOpenLog(s.t, s.store, 0, math.MaxInt64)
	from, page := max(end-s.horizon, 0), int64(os.Getpagesize())
	for _, hole := range s.holes {
		s.load(from, hole-hole%s.segment%page)
		from = max(from, hole-hole%s.segment%page+page)
	}
	s.load(from, end)
	// Bytes that were just written count as resident until the store notices the eviction. The time is simulated.
	time.Sleep(time.Second)
	synctest.Wait()
	s.readRuns()
}

// load makes the pages between two physical offsets resident, and no others.
func (s *laggingSlave) load(from, to int64) {
	for _, segment := range s.store.Segments() {
		if first, end := max(from-segment.From, 0), min(to-segment.From, segment.Size); first < end {
			f, err := os.Open(segment.File)
			storetest.Must(s.t, err)
			pagecache.Prefetch(f, first, end-first) // otherwise the kernel reads ahead
			_, err = f.ReadAt(make([]byte, end-first), first)
			storetest.Must(s.t, err)
			storetest.Must(s.t, f.Close())
		}
	}
}

// isResident reports whether the kernel has all pages of a record.
func (s *laggingSlave) isResident(v message.View) bool {
	base, _, mapping, err := parts.Of(s.store).Log.Map(v.PhysicalOffset())
	storetest.Must(s.t, err)
	defer mapping.Release()
	return mapping.Query(v.PhysicalOffset()-base, int64(v.Size())).Presence != pagecache.OnDisk
}

// makeHole evicts the first page of one of the last records of a queue, which the cache has not reached yet as a rule.
func (s *laggingSlave) makeHole(choice int) {
	queue := s.queues[choice%2]
	if i := len(queue) - 1 - choice/2%8; i >= 0 {
		s.holes = append(s.holes, queue[i].PhysicalOffset())
		slices.Sort(s.holes)
		s.settle()
	}
}

// replace truncates the log at a physical offset, and appends the same records with other bodies. It does nothing if a
// queue would keep no message, because the store would then not know where that goes on.
func (s *laggingSlave) replace(at int64) {
	isCut := func(v message.View) bool { return v.PhysicalOffset() >= at }
	isKept := func(v message.View) bool { return !isCut(v) && v.PhysicalOffset() >= s.logStart() }
	first := slices.IndexFunc(s.records, isCut)
	for _, queue := range s.queues {
		if first < 0 || !slices.ContainsFunc(queue, isKept) {
			return
		}
	}
	var shapes []recordShape
	for _, v := range s.records[first:] {
		shapes = append(shapes, recordShape{v.QueueID(), int64(v.Size())})
	}
	storetest.Must(s.t, parts.Of(s.store).Truncate(s.t.Context(), at))
	storetest.Must(s.t, parts.Of(s.store).SetVisibleLimit(math.MaxInt64))
	s.records = s.records[:first]
	for id := range s.queues {
		s.queues[id] = slices.DeleteFunc(s.queues[id], isCut)
	}
	s.version++
	s.append(shapes)
}

// deleteSegment lets retention delete the oldest segment, unless the log is short.
func (s *laggingSlave) deleteSegment() {
	limit := max(int64(len(s.store.Segments())-1), 2) * s.segment
	storetest.Must(s.t, s.store.SetRetention(warmlog.Retention{MaxBytes: limit}))
	_, err := s.store.Retain(s.t.Context())
	storetest.Must(s.t, err)
	storetest.Must(s.t, s.store.SetRetention(warmlog.Retention{}))
	s.readRuns()
}
