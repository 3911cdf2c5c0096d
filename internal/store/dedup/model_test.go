package dedup_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/age"
	"github.com/warmlog/warmlog/internal/store/dedup"
	"github.com/warmlog/warmlog/internal/store/segments"
	"github.com/warmlog/warmlog/internal/testing/enginetest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

const span = 1000 // of all windows, in ms

const chunkEntries = dedup.ChunkEntries

var must = enginetest.Must

type Place = dedup.Place

// name is a topic with a unique key.
type name struct{ topic, key string }

func (n name) message() *message.Message {
	host := netip.MustParseAddrPort("127.0.0.1:1")
	return &message.Message{Topic: n.topic, UniqueKey: n.key, BornHost: host}
}

func (n name) record() []byte {
	m := n.message()
	return message.AppendRecord(nil, m, m.BornHost, false)
}

// held is a record with a key.
type held struct {
	name
	Place
}

// twin is a window with its model, which is a list that is searched from its beginning.
type twin struct {
	t      *testing.T
	random *rand.Rand
	log    *enginetest.Log
	window *dedup.Window
	room   int // keys
	model  []held

	now, end int64
	deleted  map[string]int64 // the end of the log at the deletion of each topic
	names    int              // that were invented
}

func newTwin(t *testing.T, random *rand.Rand, room int) *twin {
	w := &twin{t: t, random: random, log: enginetest.NewLog(t), room: room, now: 1e12, deleted: map[string]int64{}}
	w.window = w.newWindow()
	return w
}

func (w *twin) newWindow() *dedup.Window {
	return dedup.New(dedup.Options{
		Timeline: age.Open(age.Options{
			Paths: w.log.Paths, Log: w.log.Log, Logger: enginetest.Logger, End: w.log.Appender.End,
			LastFall: func() layout.TimeFall { return layout.TimeFall{} },
			Clock:    func() time.Time { return time.UnixMilli(w.now) },
		}),
		Log: w.log.Log, Span: span * time.Millisecond, MaxBytes: int64(w.room) * dedup.KeyBytes,
		IsWaiting: func([]byte) bool { return false },
		IsDeleted: func(topic []byte, _ int32, physical int64) bool { return physical < w.deleted[string(topic)] },
	})
}

// randomName returns a new name, one that was used before, or one without a key.
func (w *twin) randomName() name {
	n := w.names
	switch w.random.IntN(10) {
	case 0:
		return name{topic: "a"}
	case 1:
		n = w.random.IntN(n + 1)
	case 2, 3:
		n -= w.random.IntN(min(n, w.room+5) + 1)
	default:
		w.names++
	}
	return nameOf(n)
}

// nameOf gives each key to two topics.
func nameOf(n int) name { return name{string(rune('a' + n%2)), fmt.Sprint(n / 2)} }

func (w *twin) find(n name) (Place, bool) {
	for _, h := range w.model {
		if h.name == n && h.Time >= w.now-span && h.Physical >= w.deleted[n.topic] {
			return h.Place, true
		}
	}
	return Place{}, false
}

func (w *twin) forget() {
	for len(w.model) > w.room || len(w.model) > 0 && w.model[0].Time < w.now-span {
		w.model = w.model[1:]
	}
}

// add adds a record to the end of the model's log.
func (w *twin) add(n name, size int) Place {
	p := Place{Physical: w.end, QueueOffset: w.end + 1, Time: w.now, Size: int32(size)}
	if w.end = p.End(); n.key != "" {
		w.model = append(w.model, held{n, p})
	}
	return p
}

// append appends a batch as a master, unless refusal is set.
func (w *twin) append(size int, repeats bool, refusal error) {
	var b dedup.Batch
	var records []commitlog.Record
	var want []Place
	var isDuplicate []bool
	model, end := w.model, w.end
	for range size {
		n := w.randomName()
		records = append(records, commitlog.Record{Data: n.record()})
		data := records[len(records)-1].Data
		w.window.Prepare(&b, data)
		p, found := w.find(n)
		if found = found && !repeats; !found {
			p = w.add(n, len(data))
		}
		want, isDuplicate = append(want, p), append(isDuplicate, found)
	}
	if !slices.Contains(isDuplicate, false) {
		refusal = nil
	}
	accept := func() error { return nil }
	err := w.window.Append(&b, records, repeats, w.now, accept, func(fresh []commitlog.Record) error {
		for i, at := 0, end; i < len(fresh); i, at = i+1, fresh[i].End() {
			fresh[i].Offset, fresh[i].QueueOffset, fresh[i].StoreTime = at, at+1, w.now
		}
		return refusal
	})
	if !errors.Is(err, refusal) {
		w.t.Fatalf("Append: %v, want %v", err, refusal)
	}
	if err != nil {
		w.model, w.end = model, end
		return
	}
	for i, r := range records {
		got, found := b.Original(i)
		if !found {
			got = Place{Physical: r.Offset, QueueOffset: r.QueueOffset, Time: r.StoreTime, Size: int32(len(r.Data))}
		}
		if got != want[i] || found != isDuplicate[i] {
			w.t.Fatalf("record %d of %d: %+v, %v; want %+v, %v", i, size, got, found, want[i], isDuplicate[i])
		}
	}
	w.forget()
}

// rewind removes some of the newest records of the model.
func (w *twin) rewind(limit int) {
	if keep := len(w.model) - w.random.IntN(min(limit, len(w.model))+1); keep < len(w.model) {
		w.model, w.end = w.model[:keep], w.model[keep].Physical
	}
	for topic, end := range w.deleted {
		w.deleted[topic] = min(end, w.end)
	}
}

// copy appends records and blanks as a slave, and then bytes that are neither.
func (w *twin) copy(size int) {
	var b []byte
	off := w.end
	for range size {
		n := w.randomName()
		data := n.record()
		if w.random.IntN(20) == 0 {
			framing.PutBlank(data, int32(len(data)))
			w.end += int64(len(data))
		} else {
			p := w.add(n, len(data))
			message.Stamp(data, p.QueueOffset, p.Physical, p.Time, false)
		}
		b = append(b, data...)
	}
	torn := w.randomName().record()
	w.window.Copied(off, append(b, torn[:w.random.IntN(len(torn))]...), w.now)
	w.forget()
}

func (w *twin) compare(n name) {
	w.t.Helper()
	want, wanted := w.find(n)
	if got, found := w.window.Find(*n.message(), w.now); got != want || found != wanted {
		w.t.Fatalf("%v: %+v, %v; want %+v, %v", n, got, found, want, wanted)
	}
}

// step takes a random step. A few of them cross the boundaries of the ring's chunks in either direction.
func (w *twin) step() {
	size := 1 + w.random.IntN(30)
	if w.random.IntN(20) == 0 {
		size = 1 + w.random.IntN(3*chunkEntries)
	}
	if _, toBoundary := w.window.Ring(); w.random.IntN(20) == 0 {
		size = toBoundary
	}
	switch kind := w.random.IntN(20); {
	case kind < 8:
		w.append(size, kind == 0, nil)
	case kind < 11:
		w.append(size, false, errors.New("refused"))
	case kind < 14:
		w.rewind(size / 2)
		w.copy(size)
	case kind < 16:
		w.rewind(size)
		w.window.Truncate(w.end)
	case kind < 19:
		w.now += []int64{1, 10, 100, 100, span}[w.random.IntN(5)]
	default:
		w.deleted[w.randomName().topic] = w.end
	}
}

func TestWindowAgreesWithAList(t *testing.T) {
	random := storetest.Chance(t)
	for _, room := range []int{1, 7, chunkEntries - 1, chunkEntries, 2*chunkEntries + 1} {
		w := newTwin(t, random, room)
		for range storetest.Rounds(long.Rounds(t, 150)) {
			w.step()
			for range 10 {
				w.compare(w.randomName())
			}
			if random.IntN(2) == 0 { // Status forgets, which the other methods must not depend on
				continue
			}
			w.forget()
			if got := w.window.Status(w.now).Keys; got != len(w.model) {
				t.Fatalf("%d keys, want %d of %d", got, len(w.model), room)
			}
			if got, _ := w.window.Ring(); got > len(w.model)/chunkEntries+2 {
				t.Fatalf("%d chunks for %d keys", got, len(w.model))
			}
		}
	}
}

// write appends a record to the real log and to the model.
func (w *twin) write(n name, data []byte) {
	records := []commitlog.Record{{Data: data}}
	must(w.t, w.log.Appender.Append(records, w.now))
	if r := records[0]; n.key != "" {
		w.model = append(w.model, held{n, Place{Physical: r.Offset, Time: r.StoreTime, Size: int32(len(data))}})
	}
}

func (w *twin) load(progress func(int64)) {
	w.window = w.newWindow()
	r := segments.Reader{Log: w.log.Log, Corrupt: w.log.Corrupt}
	must(w.t, w.window.Load(w.t.Context(), r, w.log.Appender.Written(), progress))
}

func TestLoadFindsTheNewestKeysOfAllSegments(t *testing.T) {
	w := newTwin(t, storetest.Chance(t), 100)
	for range 2*chunkEntries + 500 {
		w.now += int64(w.random.IntN(4) / 3)
		n := w.randomName()
		w.write(n, n.record())
	}
	all, last := w.model, w.now
	for _, room := range []int{1, 50, chunkEntries, len(all) - 1, len(all), len(all) + 1} {
		for _, later := range []int64{0, span/2 + w.random.Int64N(span/2), span, span + 1} {
			w.room, w.now = room, last+later
			w.model = slices.DeleteFunc(slices.Clone(all), func(h held) bool { return h.Time < w.now-span })
			isShortened := len(w.model) > room
			w.forget()
			w.load(func(int64) {})
			if s := w.window.Status(w.now); s.Keys != len(w.model) || (s.Shortened != nil) != isShortened {
				t.Fatalf("room for %d keys, %d ms later: %+v, want %d keys", room, later, s, len(w.model))
			}
			for n := range w.names {
				w.compare(nameOf(n))
			}
		}
	}
}

func TestMemoryOfLoadDoesNotGrowWithTheSegments(t *testing.T) {
	const keys = 100
	w := newTwin(t, storetest.Chance(t), keys)
	for n := range keys { // each fills a segment
		m := nameOf(n).message()
		m.Body = make([]byte, enginetest.SegmentSize/2)
		w.write(nameOf(n), message.AppendRecord(nil, m, m.BornHost, false))
	}
	var live []uint64
	w.load(func(bytes int64) {
		if len(live) == 0 || bytes == w.log.Appender.Written() {
			var stats runtime.MemStats
			runtime.GC()
			runtime.GC() // empties the pools of buffers
			runtime.ReadMemStats(&stats)
			live = append(live, stats.HeapAlloc)
		}
	})
	if len(live) != 2 || live[1] > live[0]+1<<20 {
		t.Errorf("bytes in use after the first and the last of %d segments: %v", keys, live)
	}
}

// Whatever bytes follow, a slave keeps the keys that it has copied, and a truncation forgets all later ones.
func FuzzCopiedBytes(f *testing.F) {
	first, second := nameOf(0).record(), nameOf(2).record()
	f.Add(second)
	f.Add(make([]byte, 100))
	for i := range second {
		flipped := slices.Clone(second)
		flipped[i] ^= 0xff
		f.Add(flipped)
	}
	log := enginetest.NewLog(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		w := &twin{t: t, log: log, room: len(b) + 1}
		w.window = w.newWindow()
		w.window.Copied(0, slices.Concat(first, b), 0)
		w.model = []held{{nameOf(0), Place{Size: int32(len(first))}}}
		w.compare(nameOf(0))
		w.window.Truncate(int64(len(first)))
		if w.compare(nameOf(2)); w.window.Status(0).Keys != 1 {
			t.Errorf("after the truncation: %+v", w.window.Status(0))
		}
	})
}
