package checkpoint

import (
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"

	"github.com/cespare/xxhash/v2"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/store/dispatch"
	"github.com/warmlog/warmlog/message"
)

// The queue table contains the bounds of all queues at a checkpoint, in warmlog/queues.0 or .1 in turn. With it, Open
// does not read the queue files, and new messages get the right offsets even if those are lost.
//
//	0   8  "warmqall"; "warmqsom" if queues may be missing in the table
//	8   8  dispatched position of the bounds
//	16  …  queues: topic's length (2), topic, queue (4), first message (8), offset after the last (8),
//	       physical offset of the log's oldest byte at that time (8)
//	end 8  xxhash64 of all bytes before; all integers are big endian
const (
	tableOfAll  = "warmqall"
	tableOfSome = "warmqsom"

	tableHeadSize = 16
	tableHashSize = 8
	rowFixedSize  = 2 + 4 + 3*8 // without the topic
)

// errTable is the corruption of a queue table.
var errTable = message.NewKind("bad-queue-table", "the table of queues cannot be read")

// Table is a valid queue table.
type Table struct {
	// Dispatched is the physical offset to which the bounds belong.
	Dispatched int64
	// Complete is set if the table contains every queue that ever had a message.
	Complete bool

	number int    // of its file
	rows   []byte // encoded
}

// tableRow is one queue of a table.
type tableRow struct {
	topic  []byte
	id     int32
	bounds consumequeue.Bounds
}

// encodeTable encodes the bounds of queues at a dispatched position. complete is set if no queue is missing.
func encodeTable(dispatched int64, queues *consumequeue.Table, complete bool) []byte {
	be := binary.BigEndian
	b := be.AppendUint64([]byte(tableOfAll), uint64(dispatched))
	for q := range queues.Each { // unsorted, because dispatch waits
		known, ok := q.Known()
		if !ok {
			complete = complete && !q.Exists()
			continue
		}
		if known.Max == 0 && !q.Exists() { // deleted, or never used
			continue
		}
		b = be.AppendUint16(b, uint16(len(q.Topic())))
		b = append(b, q.Topic()...)
		b = be.AppendUint32(b, uint32(q.ID()))
		b = be.AppendUint64(b, uint64(known.Min))
		b = be.AppendUint64(b, uint64(known.Max))
		b = be.AppendUint64(b, uint64(known.LogMin))
	}
	if !complete {
		copy(b, tableOfSome)
	}
	return be.AppendUint64(b, xxhash.Sum64(b))
}

// decodeTable checks an encoded table. The result refers to b.
func decodeTable(b []byte) (*Table, error) {
	hashAt := len(b) - tableHashSize
	if hashAt < tableHeadSize || binary.BigEndian.Uint64(b[hashAt:]) != xxhash.Sum64(b[:hashAt]) {
		return nil, errTable
	}
	magic := string(b[:8])
	if magic != tableOfAll && magic != tableOfSome {
		return nil, errTable
	}
	t := &Table{
		Dispatched: int64(binary.BigEndian.Uint64(b[8:])),
		Complete:   magic == tableOfAll,
		rows:       b[tableHeadSize:hashAt],
	}
	for rest := t.rows; len(rest) > 0; rest = rest[rowSize(rest):] {
		if len(rest) < rowFixedSize || len(rest) < rowSize(rest) {
			return nil, io.ErrUnexpectedEOF
		}
	}
	return t, nil
}

// rowSize returns the size of the row at the beginning of b.
func rowSize(b []byte) int { return rowFixedSize + int(binary.BigEndian.Uint16(b)) }

// decodeRow decodes the row at the beginning of b.
func decodeRow(b []byte) tableRow {
	be := binary.BigEndian
	topicEnd := 2 + int(be.Uint16(b))
	fields := b[topicEnd:]
	return tableRow{
		topic: b[2:topicEnd],
		id:    int32(be.Uint32(fields)),
		bounds: consumequeue.Bounds{
			Min:    int64(be.Uint64(fields[4:])),
			Max:    int64(be.Uint64(fields[12:])),
			LogMin: int64(be.Uint64(fields[20:])),
		},
	}
}

// Apply sets the bounds of the dispatcher's queues, except for those that were deleted since the table was written.
func (t *Table) Apply(d *dispatch.Dispatcher) {
	for rest := t.rows; len(rest) > 0; rest = rest[rowSize(rest):] {
		row := decodeRow(rest)
		hasDirectory := d.Queues().Get(string(row.topic), row.id) != nil
		// Earlier releases kept a row for each deleted queue.
		if row.bounds.Max == 0 && !hasDirectory || d.IsDeleted(row.topic, row.id, t.Dispatched-1) {
			continue
		}
		q := d.EnsureQueue(string(row.topic), row.id)
		q.SetBounds(row.bounds)
		if !hasDirectory {
			q.KeepNumbering()
		}
	}
}

// ReadTable returns the queue table of a dispatched position, or nil if there is none. It also returns the corrupt
// tables that it has met.
func ReadTable(paths layout.Store, dispatched int64) (*Table, []*message.CorruptionError, error) {
	var corrupt []*message.CorruptionError
	for number := range 2 {
		t, err := readTable(paths.QueueTable(number))
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue
		case mapfile.AtLimit(err):
			return nil, nil, err
		case err != nil:
			corrupt = append(corrupt, &message.CorruptionError{File: paths.QueueTable(number), Err: err})
			continue
		}
		if t.Dispatched == dispatched {
			t.number = number
			return t, corrupt, nil
		}
	}
	return nil, corrupt, nil
}

// maxTableSize is the size of a table with 3 million queues of the longest names. A larger file is not read.
const maxTableSize = 1 << 30

func readTable(path string) (*Table, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() || info.Size() > maxTableSize {
		return nil, errTable
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return decodeTable(b)
}

// writeTable overwrites a table in place, which needs disk space for new queues only.
func writeTable(path string, b []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.WriteAt(b, 0); err != nil {
		return err
	}
	if err := f.Truncate(int64(len(b))); err != nil {
		return err
	}
	return f.Sync()
}
