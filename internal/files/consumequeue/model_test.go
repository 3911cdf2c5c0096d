package consumequeue_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/pagecache"
	"pgregory.net/rapid"
)

const (
	perFile  = 8 // entries
	fileSize = perFile * consumequeue.EntrySize
)

// queueModel is a queue with its log, and what is expected of it.
type queueModel struct {
	dir   string
	cache *mapfile.Cache
	log   *commitLog
	q     *consumequeue.Queue
	// follower reads the files while q writes them. It can be nil.
	follower *consumequeue.Queue
	next     int64 // offset of the next message
	begun    bool  // the queue had a message since it was deleted last
	// saved are the bounds at the last checkpoint, or nil if they are invalid.
	saved *checkpoint
	// deleted is the last deletion of the queue.
	deleted consumequeue.Deletion
	// restarted is the physical offset where the numbering last began again without a tombstone, or -1 if it did not.
	restarted int64
	// harmed is the offset below which the files may have corrupt entries.
	harmed int64
	// lowered is the offset below which a corrupt entry may have a lower physical offset than its record.
	// After retention such an entry, and those before it, look like entries of deleted messages.
	lowered int64
}

type checkpoint struct {
	pos    int64 // physical offset up to which the log was dispatched
	bounds consumequeue.Bounds
}

// A queue leads to every message in the log, whatever happens to its files.
func TestModel(t *testing.T) {
	if f := flag.Lookup("rapid.checks"); f.Value.String() == f.DefValue {
		storetest.Must(t, f.Value.Set("300"))
		if seed := flag.Lookup("rapid.seed"); seed.Value.String() == seed.DefValue { // -rapid.checks draws other seeds
			storetest.Must(t, seed.Value.Set("1"))
		}
	}
	base, runs := t.TempDir(), 0
	prober := pagecache.NewProber(base)
	rapid.Check(t, func(t *rapid.T) {
		runs++
		m := &queueModel{dir: filepath.Join(base, fmt.Sprint(runs)), cache: mapfile.NewCache(8), log: &commitLog{}, restarted: -1}
		if rapid.Bool().Draw(t, "mapped") { // else read by system call
			m.cache.SetProber(func() *pagecache.Prober { return prober })
		}
		m.q = m.open(t, false)
		defer func() { m.close(); os.RemoveAll(m.dir) }()
		t.Repeat(map[string]func(*rapid.T){
			"append":        m.append,
			"flush":         func(t *rapid.T) { m.flush(t, m.position(t)) },
			"checkpoint":    m.checkpoint,
			"log expires":   m.expireLog,
			"expire":        func(t *rapid.T) { _, err := m.q.Expire(); storetest.Must(t, err) },
			"truncate":      m.truncate,
			"delete":        m.delete,
			"begin again":   m.beginAgain,
			"corrupt log":   m.corruptLog,
			"corrupt files": m.corruptFiles,
			"reopen": func(t *rapid.T) {
				m.close()
				m.q = m.open(t, false)
			},
			"follow": func(t *rapid.T) {
				if m.follower != nil {
					m.follower.Close()
				}
				m.flush(t, 0) // files of a deleted queue are gone
				m.follower = m.open(t, true)
			},
			"read": func(t *rapid.T) {
				m.check(t, m.q)
				if m.follower != nil {
					m.check(t, m.follower)
				}
			},
			"": func(t *rapid.T) {
				if _, end, err := m.q.Bounds(context.Background()); err != nil || end != m.next {
					t.Fatalf("the next message has offset %d, %v; want %d", end, err, m.next)
				}
			},
		})
		m.close()
		m.saved = nil // without them, files that contain no message are not examined
		m.q = m.open(t, false)
		m.check(t, m.q)
		if m.flush(t, math.MaxInt64) {
			t.Fatal("entries are left after a flush of all")
		}
		m.checkFiles(t)
	})
}

func (m *queueModel) close() {
	m.q.Close()
	if m.follower != nil {
		m.follower.Close()
		m.follower = nil
	}
}

// open returns a queue as a store opens it: with the files and possibly a checkpoint, and with the records of the log
// from a position on.
func (m *queueModel) open(t *rapid.T, readOnly bool) *consumequeue.Queue {
	o := &consumequeue.Options{Dir: m.dir, FileSize: fileSize, Files: m.cache, Log: m.log, ReadOnly: readOnly,
		Dirty: func(*consumequeue.Queue) {}}
	q := consumequeue.NewQueue("T", 0, o)
	if !readOnly && m.deleted.Position > 0 {
		storetest.Must(t, consumequeue.Purge(m.dir, m.deleted, fileSize))
	}
	known := m.saved != nil && rapid.Bool().Draw(t, "with checkpoint")
	if known {
		o.Recovered = m.saved.pos
		q.SetBounds(m.saved.bounds)
	} else {
		o.Recovered = rapid.Int64Range(m.log.min, m.filed(t)).Draw(t, "recovered from")
		if m.restarted >= m.log.min && m.log.at(o.Recovered) == m.log.at(m.restarted)+1 {
			o.Recovered = m.restarted // one message does not prove that the numbering began again
		}
	}
	for _, r := range m.log.records[m.log.at(o.Recovered):] {
		if !r.corrupt {
			dispatch(t, q, r, known || o.Recovered == m.log.min)
		}
	}
	_, _, err := q.Bounds(context.Background()) // before the files are corrupt again
	storetest.Must(t, err)
	if !readOnly && rapid.Bool().Draw(t, "trim") {
		storetest.Must(t, q.Trim())
	}
	return q
}

// dispatch adds a record to a queue. allKnown is set if the queue has no other messages than those that were
// dispatched.
func dispatch(t *rapid.T, q *consumequeue.Queue, r record, allKnown bool) {
	ctx := context.Background()
	low, end, err := q.Bounds(ctx)
	storetest.Must(t, err)
	switch {
	case r.off == end:
	case low == end && allKnown:
		q.Begin(r.off)
	case r.off < end:
		q.Rewind(r.off)
	default:
		q.Skip(r.off)
	}
	q.Append(r.entry.AppendTo(nil))
	if r.off > end && end > 0 {
		storetest.Must(t, q.Rebuild(ctx, r.off-1, true))
	}
}

// position returns a physical offset where a record begins or ends.
func (m *queueModel) position(t *rapid.T) int64 {
	positions := []int64{m.log.min, m.log.end}
	for _, r := range m.log.records {
		positions = append(positions, r.entry.Offset)
	}
	return rapid.SampledFrom(positions).Draw(t, "position")
}

func (m *queueModel) append(t *rapid.T) {
	if !m.begun && rapid.Bool().Draw(t, "begins late") {
		m.next = rapid.SampledFrom([]int64{1, perFile - 1, perFile, 3*perFile + 5, 1<<40 + 3}).Draw(t, "begin")
	}
	m.begun = true
	_, end, err := m.q.Bounds(context.Background())
	storetest.Must(t, err)
	var entries []byte
	between := rapid.Int64Range(0, 3).Draw(t, "between") * framing.MinSize
	for i := range rapid.IntRange(1, 2*perFile).Draw(t, "messages") {
		r := m.log.add(m.next, between, framing.MinSize+int32(i), int64(i))
		m.next++
		if r.off != end {
			dispatch(t, m.q, r, true)
		} else {
			entries = r.entry.AppendTo(entries)
		}
		if m.follower != nil {
			dispatch(t, m.follower, r, true)
		}
		_, end, _ = m.q.Bounds(context.Background())
		end += int64(len(entries) / consumequeue.EntrySize)
	}
	if len(entries) > 0 {
		m.q.Append(entries)
	}
}

// beginAgain appends messages whose numbering begins again with 0: a RocketMQ broker has deleted the topic, and left no
// tombstone.
func (m *queueModel) beginAgain(t *rapid.T) {
	if m.next > 0 {
		n := len(m.log.records)
		m.next = 0
		m.append(t)
		m.restarted = m.log.records[n].entry.Offset
	}
}

func (m *queueModel) flush(t *rapid.T, below int64) (left bool) {
	_, left, err := m.q.Flush(below, nil)
	storetest.Must(t, err)
	return left
}

func (m *queueModel) checkpoint(t *rapid.T) {
	m.flush(t, m.log.end)
	if b, ok := m.q.Known(); ok {
		m.saved = &checkpoint{m.log.end, b}
	}
}

// expireLog removes the oldest records, after a checkpoint. The last record stays if nothing else has the numbering.
func (m *queueModel) expireLog(t *rapid.T) {
	m.checkpoint(t)
	pos := m.position(t)
	if n := len(m.log.records); n > 0 && pos == m.log.end && (m.harmed > 0 || m.filed(t) != m.log.end) {
		pos = m.log.records[n-1].entry.Offset
	}
	m.log.expire(pos)
}

func (m *queueModel) truncate(t *rapid.T) {
	m.flush(t, 0) // files of a deleted queue are gone
	low, _, err := m.q.Bounds(context.Background())
	storetest.Must(t, err)
	pos := m.position(t)
	i := m.log.at(pos)
	switch {
	case i == len(m.log.records), i > 0 && m.log.records[i-1].corrupt, pos <= m.restarted:
		return
	case m.log.records[i].corrupt && (m.log.records[i].off < low || m.harmed > 0 || m.onDisk(m.log.records[i].off) != m.log.records[i].entry):
		return // nothing knows where the message was
	}
	if off := m.log.records[i].off; i == 0 && off > 0 {
		// The entry of a lost message can refer to the record after it, and is then truncated with that.
		if before := m.onDisk(off - 1); m.harmed > 0 || !before.Real() || before.Offset >= pos {
			return // nothing would know the numbering
		}
	}
	changed, err := m.q.Truncate(pos)
	storetest.Must(t, err)
	if !changed {
		t.Fatalf("truncate at %d of %d: nothing changed", pos, m.log.end)
	}
	m.next = m.log.records[i].off
	m.log.truncate(pos)
	m.deleted.Position = min(m.deleted.Position, pos)
	m.flush(t, 0)
	if m.saved != nil && m.saved.pos > pos {
		m.saved = nil
	}
	if m.follower != nil { // a log that others read is not truncated
		m.follower.Close()
		m.follower = nil
	}
}

func (m *queueModel) delete(t *rapid.T) {
	whole := m.harmed == 0 && len(m.log.records) > 0 && m.filed(t) == m.log.end
	m.q.Clear()
	if !whole { // the next start could not determine the generation of the files
		m.flush(t, 0)
	}
	if m.follower != nil {
		m.follower.Clear()
	}
	m.log.records, m.next, m.begun, m.saved, m.harmed, m.lowered = nil, 0, false, nil, 0, 0
	m.deleted = consumequeue.Deletion{Topic: "T", Position: m.log.end}
}

// corruptLog corrupts a record, but not the last one, which nothing else proves. Records with the same queue offset
// would not prove it either.
func (m *queueModel) corruptLog(t *rapid.T) {
	if n := len(m.log.records); n > 1 && m.restarted < m.log.min {
		m.log.records[rapid.IntRange(0, n-2).Draw(t, "record")].corrupt = true
	}
}

// corruptFiles changes a file as other processes, crashes and disks do.
func (m *queueModel) corruptFiles(t *rapid.T) {
	files := m.files(t)
	if len(files) == 0 || len(m.log.records) == 0 { // only the files have the numbering
		return
	}
	m.harmed = m.next
	i := rapid.IntRange(0, len(files)-1).Draw(t, "file")
	path := files[i]
	b, err := os.ReadFile(path)
	storetest.Must(t, err)
	from := rapid.IntRange(0, len(b)).Draw(t, "from")
	to := rapid.IntRange(from, len(b)).Draw(t, "to")
	switch rapid.SampledFrom([]string{"removed", "first ones removed", "emptied", "shortened", "zeros", "noise", "bit"}).Draw(t, "corruption") {
	case "removed":
		storetest.Must(t, os.Remove(path))
		return
	case "first ones removed":
		for _, path := range files[:i] {
			storetest.Must(t, os.Remove(path))
		}
		return
	case "emptied":
		storetest.Must(t, os.Truncate(path, 0))
		return
	case "shortened":
		storetest.Must(t, os.Truncate(path, int64(from)))
		return
	case "zeros":
		clear(b[from:to])
	case "noise":
		noise := rand.NewChaCha8([32]byte{rapid.Byte().Draw(t, "seed")})
		_, _ = noise.Read(b[from:to])
	case "bit":
		if from < len(b) {
			b[from] ^= 1 << rapid.IntRange(0, 7).Draw(t, "bit")
		}
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0) // in place: the queue may have it open
	storetest.Must(t, err)
	defer f.Close()
	_, err = f.WriteAt(b, 0)
	storetest.Must(t, err)
	for _, r := range m.log.records {
		if e := m.onDisk(r.off); e.Real() && e.Offset < r.entry.Offset {
			m.lowered = r.off + 1
		}
	}
}

// files returns the paths of the queue's files, in order.
func (m *queueModel) files(t *rapid.T) []string {
	names, err := filepath.Glob(filepath.Join(consumequeue.Dir(m.dir, "T", 0), "*"))
	storetest.Must(t, err)
	return names
}

// onDisk returns the entry of an offset in the files.
func (m *queueModel) onDisk(off int64) (e consumequeue.Entry) {
	first := off - off%perFile
	b, err := os.ReadFile(filepath.Join(consumequeue.Dir(m.dir, "T", 0), layout.FileName(first*consumequeue.EntrySize)))
	if at := (off - first) * consumequeue.EntrySize; err == nil && at+consumequeue.EntrySize <= int64(len(b)) {
		e = consumequeue.Decode(b[at:])
	}
	return e
}

// filed returns the physical offset up to which the files have the messages. A store dispatches the log from there or
// from a lower offset on.
func (m *queueModel) filed(t *rapid.T) int64 {
	if len(m.log.records) == 0 {
		return m.log.end
	}
	end := m.log.records[0].entry.Offset
	for i, r := range m.log.records {
		if m.onDisk(r.off) == r.entry {
			end = m.log.end
			if i+1 < len(m.log.records) {
				end = m.log.records[i+1].entry.Offset
			}
		}
	}
	return end
}

// entry reads an entry like a pull.
func (m *queueModel) entry(t *rapid.T, q *consumequeue.Queue, off int64) (e consumequeue.Entry) {
	for {
		entries, held, err := q.Slice(off)
		storetest.Must(t, err)
		err = mapfile.Guard(func() {
			if len(entries) >= consumequeue.EntrySize {
				e = consumequeue.Decode(entries)
			}
		})
		if held != nil {
			held.Release()
		}
		if err == nil {
			return e
		}
		var corruption *message.CorruptionError
		if !errors.As(err, &corruption) || !q.Quarantine(corruption) {
			t.Fatal(err)
		}
	}
}

// check reads all messages.
func (m *queueModel) check(t *rapid.T, q *consumequeue.Queue) {
	ctx := context.Background()
	low, end, err := q.Bounds(ctx)
	if err != nil || end != m.next {
		t.Fatalf("bounds %d to %d, %v; want the end at %d", low, end, err, m.next)
	}
	leads := func(off int64) bool {
		e := m.entry(t, q, off)
		r, there := m.log.message(off)
		if !there {
			return e.Real() && e.IsLost()
		}
		return e.Offset == r.entry.Offset && e.Size == r.entry.Size && !e.IsLost()
	}
	for off := low; off < end; off = max(off+1, low) {
		if leads(off) {
			continue
		}
		was := m.entry(t, q, off)
		storetest.Must(t, q.Rebuild(ctx, off, true))
		if low, end, err = q.Bounds(ctx); err != nil || end != m.next {
			t.Fatalf("bounds %d to %d, %v; want the end at %d", low, end, err, m.next)
		}
		if off >= low && !leads(off) {
			r, there := m.log.message(off)
			t.Fatalf("offset %d of %d to %d: %v was rebuilt as %v; log: %v, %v", off, low, end, was, m.entry(t, q, off), r, there)
		}
	}
	for _, r := range m.log.records {
		if !r.corrupt && r.off < low && r.off >= m.lowered {
			t.Fatalf("the queue begins at %d, and the log has message %d", low, r.off)
		}
	}
}

// checkFiles checks that a RocketMQ broker reads the files correctly: an entry of zeros ends the queue.
func (m *queueModel) checkFiles(t *rapid.T) {
	low, _, err := m.q.Bounds(context.Background())
	storetest.Must(t, err)
	for _, path := range m.files(t) {
		at, ok := layout.ParseFileName(filepath.Base(path))
		b, err := os.ReadFile(path)
		off := at / consumequeue.EntrySize
		if off+perFile <= min(low, m.harmed) {
			continue // no message of the log is in it
		}
		if err != nil || !ok || at%fileSize != 0 || len(b) != fileSize {
			t.Fatalf("%s: %d bytes, %v", path, len(b), err)
		}
		for ; len(b) > 0; b, off = b[consumequeue.EntrySize:], off+1 {
			e := consumequeue.Decode(b)
			r, there := m.log.message(off)
			switch {
			case off >= m.next:
				if e != (consumequeue.Entry{}) {
					t.Fatalf("%v behind the end, at %d of %d", e, off, m.next)
				}
			case off >= low && there && e != r.entry && off >= m.harmed:
				t.Fatalf("offset %d: %v, want %v", off, e, r.entry)
			case e == consumequeue.Entry{} && (off >= low || off >= m.harmed):
				t.Fatalf("zeros at %d, of %d to %d", off, low, m.next)
			}
		}
	}
	if len(m.log.records) > 0 && !slices.ContainsFunc(m.files(t), func(path string) bool {
		return filepath.Base(path) == layout.FileName((m.next-1)/perFile*fileSize)
	}) {
		t.Fatal("the last file is missing")
	}
}
