package backlogcache

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"iter"
	"math"
	"path/filepath"
	"slices"
	"sort"

	"github.com/cespare/xxhash/v2"
	"github.com/warmlog/warmlog/internal/files/layout"
)

// The file of a run has blocks, and then their directory. A block is a sequence of whole records, which are sorted by
// their keys throughout the file. The directory has one entry for each block:
//
//	0   20  key of its first record
//	20  20  key of its last record
//	40  8   its position in the file
//	48  4   its size
//	52  8   xxhash64 of its bytes
//
// A key is the xxhash64 of the topic, the queue id, and the physical offset. All integers are big endian, so keys
// compare as bytes. Only the process that finds a valid manifest reads the file, so the format has no version.
const (
	keySize   = 20
	entrySize = 2*keySize + 20

	// A block ends before it exceeds maxBlock, unless it has one record. That is about one turn of the scheduler.
	maxBlock = 124 << 10
	// It also ends with a queue once it has minBlock bytes. A smaller read would cost a cloud volume as much, so the
	// queues with few records share their blocks.
	minBlock = 48 << 10
)

// run describes the file with some queues of a range of the log. It does not change once it is in the list.
type run struct {
	// From and To are the physical offsets of the range, which lies in one segment. Two runs have the same range, or
	// do not overlap.
	From int64 `json:"from"`
	To   int64 `json:"to"`
	// Number tells the runs of a range apart.
	Number int `json:"number"`
	// Groups are those for which it was written, sorted.
	Groups []string `json:"groups"`
	// Directory is the last part of the file.
	Directory part  `json:"directory"`
	Size      int64 `json:"size"` // bytes of the file
}

// part is the place of a block or a directory.
type part struct {
	At   int64  `json:"at"`
	Size int64  `json:"size"`
	Sum  uint64 `json:"sum"`
}

func (r *run) path(store layout.Store) string {
	return filepath.Join(store.BacklogCache(), fmt.Sprint(layout.FileName(r.From), ".", r.Number))
}

// serves reports whether the readers of a group use the run.
func (r *run) serves(group string) bool {
	_, found := slices.BinarySearch(r.Groups, group)
	return found || group == ""
}

// key is the place of a record in the order of a run.
type key [keySize]byte

// queueSize is the part of a key that names the queue.
const queueSize = 12

func keyOf(topic string, id int32, physical int64) (k key) {
	binary.BigEndian.PutUint64(k[:], xxhash.Sum64String(topic))
	binary.BigEndian.PutUint32(k[8:], uint32(id))
	return k.at(physical)
}

// at returns the key of another record of the same queue.
func (k key) at(physical int64) key {
	binary.BigEndian.PutUint64(k[queueSize:], uint64(physical))
	return k
}

func (k key) compare(other key) int { return bytes.Compare(k[:], other[:]) }

func (k key) physical() int64 { return int64(binary.BigEndian.Uint64(k[queueSize:])) }

// entry describes a block.
type entry struct {
	first, last key
	part
}

// isShared reports whether the block has records of several queues.
func (e entry) isShared() bool { return e.first.at(0) != e.last.at(0) }

// directory has the encoded entries of a run.
type directory []byte

func (d directory) with(e entry) directory {
	d = append(append(d, e.first[:]...), e.last[:]...)
	d = binary.BigEndian.AppendUint64(d, uint64(e.At))
	d = binary.BigEndian.AppendUint32(d, uint32(e.Size))
	return binary.BigEndian.AppendUint64(d, e.Sum)
}

func (d directory) entry(i int) entry {
	b, be := d[i*entrySize:], binary.BigEndian
	return entry{key(b), key(b[keySize:]), part{int64(be.Uint64(b[40:])), int64(be.Uint32(b[48:])), be.Uint64(b[52:])}}
}

func (d directory) len() int { return len(d) / entrySize }

// search returns the number of the first block that does not end before a key.
func (d directory) search(k key) int {
	return sort.Search(d.len(), func(i int) bool { return key(d[i*entrySize+keySize:]).compare(k) >= 0 })
}

// find returns the block that has a record, if the run has it.
func (d directory) find(k key) (e entry, ok bool) {
	i := d.search(k)
	if i == d.len() {
		return entry{}, false
	}
	e = d.entry(i)
	return e, e.first.compare(k) <= 0
}

// after yields the blocks that can have later records of a key's queue.
func (d directory) after(k key) iter.Seq[entry] {
	return func(yield func(entry) bool) {
		end := k.at(math.MaxInt64)
		for i := d.search(k.at(k.physical() + 1)); i < d.len(); i++ {
			if e := d.entry(i); e.first.compare(end) > 0 || !yield(e) {
				return
			}
		}
	}
}
