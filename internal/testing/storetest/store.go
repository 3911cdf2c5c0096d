package storetest

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/message"
)

// Options configure a new store. The zero value of each field selects its default.
type Options struct {
	SegmentSize   int64 // bytes; 0: 64 KiB
	QueueFileSize int64 // bytes; 0: RocketMQ's 6,000,000
	// Begin is the physical offset of the first segment, a multiple of SegmentSize.
	Begin int64
	// WithCRC ends every record with a checksum over all of it.
	WithCRC bool
	// IndexEntries is the capacity of an index file: see [warmlog.Options]. 0: no index.
	IndexEntries int
	// Premake creates the next segment in advance, as RocketMQ does.
	Premake bool
	// Pieces is the number of bytes per write of the log: concurrent readers then see incomplete records. 0: no limit.
	Pieces int
	// Time is the store time of the first message, ms since 1970; 0: 1700000000000.
	Time int64
}

// Record is the place of a message.
type Record struct {
	Topic       string
	QueueID     int32
	QueueOffset int64
	Offset      int64 // physical
	Size        int32
	Time        int64 // of storing, ms since 1970
}

// End returns the physical offset after the record.
func (r Record) End() int64 { return r.Offset + int64(r.Size) }

// Host is the born and store host of all messages.
var Host = netip.MustParseAddrPort("10.0.0.1:10911")

// Store writes a store in RocketMQ's format. It is not safe for concurrent use.
type Store struct {
	Paths layout.Store
	// Time is the store time of the next message, ms since 1970. Each message adds 1 ms.
	Time int64
	// All are the records, in physical order.
	All []Record

	t       testing.TB
	options Options
	log     segments
	queues  map[queueName]*queue
	dirty   []*queue // have entries that are not on disk
	last    int64    // store time of the newest message
	indexes []*IndexFile
	rec     []byte
}

type queueName struct {
	topic string
	id    int32
}

// New starts a store in a directory, which it creates.
func New(t testing.TB, dir string, o Options) *Store {
	t.Helper()
	if o.SegmentSize == 0 {
		o.SegmentSize = 64 << 10
	}
	if o.QueueFileSize == 0 {
		o.QueueFileSize = consumequeue.DefaultFileSize
	}
	if o.Time == 0 {
		o.Time = 1700000000000
	}
	if o.Begin%o.SegmentSize != 0 || o.QueueFileSize%consumequeue.EntrySize != 0 {
		t.Fatalf("storetest: begin %d, segments of %d bytes, queue files of %d", o.Begin, o.SegmentSize, o.QueueFileSize)
	}
	s := &Store{Paths: layout.Store(dir), Time: o.Time, t: t, options: o, queues: map[queueName]*queue{}}
	s.log = segments{dir: s.Paths.CommitLog(), size: o.SegmentSize, pos: o.Begin, premake: o.Premake, pieces: o.Pieces}
	s.check(os.MkdirAll(s.Paths.CommitLog(), 0o755))
	s.check(os.MkdirAll(s.Paths.ConsumeQueue(), 0o755))
	return s
}

// Dir returns the store's directory.
func (s *Store) Dir() string { return string(s.Paths) }

// Put appends a message: its record, after a blank if it does not fit into the segment, its queue entry and its keys.
func (s *Store) Put(m *message.Message) Record {
	q := s.queue(m.Topic, m.QueueID)
	s.rec = s.encode(s.rec[:0], m)
	if n := int64(len(s.rec)); n+framing.BlankSize > s.log.left() {
		if n+framing.BlankSize > s.log.size {
			s.t.Fatalf("storetest: a record of %d bytes in segments of %d", n, s.log.size)
		}
		s.Blank()
	}
	r := Record{Topic: m.Topic, QueueID: m.QueueID, Offset: s.log.pos, Size: int32(len(s.rec)), Time: s.Time}
	transaction := m.SysFlag & message.SysFlagTransactionMask
	queued := transaction == 0 || transaction == message.SysFlagCommit
	if queued {
		r.QueueOffset = q.next
	}
	message.Stamp(s.rec, r.QueueOffset, r.Offset, r.Time, s.options.WithCRC)
	s.check(s.log.write(s.rec))
	v, err := message.Decode(s.rec)
	s.check(err)
	if queued {
		s.entry(q, consumequeue.EntryOf(&v, r.Offset))
	}
	s.keys(&v, r)
	s.last = max(s.last, r.Time)
	s.Time++
	s.All = append(s.All, r)
	return r
}

// Of returns the records of one queue.
func (s *Store) Of(topic string, id int32) []Record {
	var rs []Record
	for _, r := range s.All {
		if r.Topic == topic && r.QueueID == id {
			rs = append(rs, r)
		}
	}
	return rs
}

// Encode returns the record of a message for any place, such as the rest of an older log.
func (s *Store) Encode(m *message.Message, queueOffset, physicalOffset, storeTime int64) []byte {
	rec := s.encode(nil, m)
	message.Stamp(rec, queueOffset, physicalOffset, storeTime, s.options.WithCRC)
	return rec
}

func (s *Store) encode(dst []byte, m *message.Message) []byte {
	if !m.BornHost.IsValid() {
		given := *m
		given.BornHost, given.BornTimestamp = Host, s.Time
		m = &given
	}
	return message.AppendRecord(dst, m, Host, s.options.WithCRC)
}

// Pos returns the physical offset of the next record, if it fits.
func (s *Store) Pos() int64 { return s.log.pos }

// Left returns the unused bytes of the current segment.
func (s *Store) Left() int64 { return s.log.left() }

// Blank fills the rest of the segment, at least 8 bytes, with a blank.
func (s *Store) Blank() {
	s.t.Helper()
	left := s.log.left()
	if left < framing.BlankSize {
		s.t.Fatalf("storetest: %d bytes left for a blank", left)
	}
	var b [framing.BlankSize]byte
	framing.PutBlank(b[:], int32(left))
	s.check(s.log.write(b[:]))
	s.check(s.log.skip(left - framing.BlankSize))
}

// StartQueue starts the numbering of a queue at an offset, before its first message. It fills the entries before it as
// RocketMQ does.
func (s *Store) StartQueue(topic string, id int32, offset int64) {
	q := s.queue(topic, id)
	per := s.options.QueueFileSize / consumequeue.EntrySize
	q.next = offset
	q.written = offset - offset%per
	for range offset % per {
		q.pending = consumequeue.Filler.AppendTo(q.pending)
	}
	s.touch(q)
}

// Next returns the offset of a queue's next message.
func (s *Store) Next(topic string, id int32) int64 { return s.queue(topic, id).next }

func (s *Store) entry(q *queue, e consumequeue.Entry) {
	q.pending = e.AppendTo(q.pending)
	q.next++
	s.touch(q)
}

func (s *Store) touch(q *queue) {
	if !q.dirty {
		q.dirty = true
		s.dirty = append(s.dirty, q)
	}
}

func (s *Store) queue(topic string, id int32) *queue {
	name := queueName{topic, id}
	q := s.queues[name]
	if q == nil {
		q = &queue{dir: consumequeue.Dir(s.Paths.ConsumeQueue(), topic, id), size: s.options.QueueFileSize}
		s.queues[name] = q
	}
	return q
}

// Segment returns the file that contains a physical offset, and the position in the file.
func (s *Store) Segment(off int64) (path string, at int64) {
	at = off % s.options.SegmentSize
	return filepath.Join(s.Paths.CommitLog(), layout.FileName(off-at)), at
}

// QueueFile returns the file with the entry of a queue offset, and the position in the file.
func (s *Store) QueueFile(topic string, id int32, off int64) (path string, at int64) {
	pos := off * consumequeue.EntrySize
	at = pos % s.options.QueueFileSize
	return filepath.Join(consumequeue.Dir(s.Paths.ConsumeQueue(), topic, id), layout.FileName(pos-at)), at
}

// IndexFiles returns the index files, oldest first.
func (s *Store) IndexFiles() []string {
	var all []string
	for _, f := range s.indexes {
		all = append(all, f.path)
	}
	return all
}

// FlushLog writes the log only: queues and index lack the new records.
func (s *Store) FlushLog() { s.check(s.log.flush()) }

// Flush writes log, queues and index, in this order.
func (s *Store) Flush() {
	s.t.Helper()
	s.FlushLog()
	for _, q := range s.dirty {
		s.check(q.flush())
	}
	s.dirty = s.dirty[:0]
	for _, f := range s.indexes {
		s.check(f.flush())
	}
}

// Drop discards the queue entries that were not flushed.
func (s *Store) Drop() {
	for _, q := range s.dirty {
		q.written += int64(len(q.pending) / consumequeue.EntrySize)
		q.pending, q.dirty = q.pending[:0], false
	}
	s.dirty = s.dirty[:0]
}

// Close leaves the store as a closed broker does.
func (s *Store) Close() {
	s.t.Helper()
	s.Flush()
	s.check(s.log.close())
	indexed := int64(0)
	for _, f := range s.indexes {
		if f.Header.Count >= f.Layout.Entries {
			indexed = f.Header.EndTimestamp
		}
	}
	s.Checkpoint(layout.Checkpoint{PhysicTime: s.last, LogicsTime: s.last, IndexTime: indexed})
}

// Kill leaves the store as a killed broker does, with an abort file. No process has the pid in it.
func (s *Store) Kill() {
	s.t.Helper()
	s.Close()
	s.check(os.WriteFile(s.Paths.Abort(), []byte("4194305"), 0o644)) // above the kernel's highest pid
}

// Checkpoint writes the checkpoint.
func (s *Store) Checkpoint(c layout.Checkpoint) {
	s.t.Helper()
	b := make([]byte, 0, 4096)
	for _, field := range []int64{c.PhysicTime, c.LogicsTime, c.IndexTime, c.MasterFlushed, c.ConfirmOffset, c.LogicsOffset} {
		b = binary.BigEndian.AppendUint64(b, uint64(field))
	}
	s.check(os.WriteFile(s.Paths.Checkpoint(), b[:4096], 0o644))
}

// keys adds the keys of a record to the index.
func (s *Store) keys(v *message.View, r Record) {
	if s.options.IndexEntries == 0 {
		return
	}
	for _, hash := range keyindex.KeyHashes(nil, v, false) {
		n := len(s.indexes)
		if n == 0 || !s.indexes[n-1].Add(hash, r.Offset, r.Time) {
			s.nextIndexFile(r.Time).Add(hash, r.Offset, r.Time)
		}
	}
}

func (s *Store) nextIndexFile(now int64) *IndexFile {
	at := time.UnixMilli(now)
	var prev *keyindex.Header
	if n := len(s.indexes); n > 0 {
		prev = &s.indexes[n-1].Header
		for filepath.Base(s.indexes[n-1].path) >= keyindex.FileName(at) {
			at = at.Add(time.Millisecond) // several full ones within one ms, or a clock that was set back
		}
	}
	f := NewIndexFile(keyindex.LayoutOf(s.options.IndexEntries), prev)
	f.path = filepath.Join(s.Paths.Index(), keyindex.FileName(at))
	s.indexes = append(s.indexes, f)
	return f
}

func (s *Store) check(err error) {
	if err != nil {
		s.t.Helper()
		s.t.Fatal(fmt.Errorf("storetest: %w", err))
	}
}
