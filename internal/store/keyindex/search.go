package keyindex

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/warmlog/warmlog/message"
)

// DefaultMax is the limit of a query without one, as in RocketMQ (maxMsgsNumBatch).
const DefaultMax = 64

// Query asks for the records of a topic that have a key.
type Query struct {
	Topic, Key string // neither is empty; the key is the UNIQ_KEY or one of the KEYS, not a tag
	From, To   int64  // store time in ms, inclusive; To 0: no bound
	Max        int    // return the newest Max records; 0: DefaultMax
	// LogMin and LogEnd are the limits of the log, as physical offsets.
	LogMin, LogEnd int64
	// Trust, if not nil, reports whether a file can be used. After a power failure, pages of a file may be missing
	// although its header is complete.
	Trust func(Header) bool
	// Buffered are the keys that the files may lack.
	Buffered Buffered
	// Keyless are parts of the log that need no search.
	Keyless Keyless
}

// Matches reports whether a record is a result: it compares topic, key and store time.
func (q *Query) Matches(v *message.View) bool {
	if at := v.StoreTimestamp(); at < q.From || at > q.To && q.To != 0 || string(v.Topic()) != q.Topic {
		return false
	}
	for key := range v.IndexKeys() {
		if string(key) == q.Key {
			return true
		}
	}
	return false
}

// ErrGone is wrapped by [Records] if the log does not contain an offset.
var ErrGone = errors.New("keyindex: record is not in the log")

// ErrUnreadable is wrapped by [Records] if a whole segment is corrupt. That shows nothing about the index.
var ErrUnreadable = errors.New("the segment cannot be read")

// isNoRecord reports whether an error of [Records] shows that no valid record begins at the offset.
func isNoRecord(err error) bool {
	return errors.Is(err, message.ErrCorrupt) && !errors.Is(err, ErrUnreadable)
}

// Records reads the records to which index entries refer.
type Records interface {
	// Record returns the record at a physical offset. It is valid until the next call. The error wraps [ErrGone] if the
	// log does not contain that offset, and [message.ErrCorrupt] if no valid record begins there. Any other error ends
	// the search.
	Record(physicalOffset int64) (message.View, error)
}

// Result is the result of a [Query].
type Result struct {
	// Offsets are the physical offsets of matching records, in ascending order.
	Offsets []int64
	// SearchedFrom is the physical offset from which on Offsets is complete, except for the ranges in Uncovered. It is
	// above Query.LogMin if the query's limit was reached, or if the search was too expensive.
	SearchedFrom int64
	// Uncovered are the ranges of the log that the index does not contain, in ascending order. The caller has to scan
	// them. Offsets may contain some of their records.
	Uncovered []Range
	// Corrupt has one error for each corrupt or unreadable file. The ranges of these files are uncovered.
	Corrupt []*message.CorruptionError
	// CorruptFrom is the physical offset at which the first file begins that has a valid header but failed the search,
	// or math.MaxInt64. [Index.Survey] may not find its corruption.
	CorruptFrom int64
}

// Range is a half-open range of physical offsets: the records that begin in [From, To).
type Range struct{ From, To int64 }

// A search may cost as many steps as fit into about a second. Each entry of a chain is one step; reading a record, which
// takes a system call, is 16. A larger limit of results raises the budget.
const (
	minBudget  = 1 << 20
	recordCost = 16
)

var (
	errBudget    = errors.New("keyindex: search is too expensive")
	errUntrusted = errors.New("keyindex: file may lack pages since a power failure")
	errTruncated = errors.New("keyindex: file was truncated during the search")
)

// Find searches for a key. Every result was compared with the record itself, because different keys can have the same
// hash. Corrupt files are reported in the result and do not fail the search.
//
// The begin and end timestamps of a file do not limit the search: store times fall when the clock is set back.
func (x *Index) Find(ctx context.Context, q Query, records Records) (Result, error) {
	if q.Topic == "" || q.Key == "" || q.Max < 0 {
		return Result{}, fmt.Errorf("invalid key query: Topic is %.99q, Key is %.99q, Max is %d", q.Topic, q.Key, q.Max)
	}
	if q.LogMin < 0 || q.LogEnd < q.LogMin {
		return Result{}, fmt.Errorf("keyindex: invalid bounds of the log: %d to %d", q.LogMin, q.LogEnd)
	}
	if q.Max == 0 {
		q.Max = DefaultMax
	}
	if q.To == 0 {
		q.To = math.MaxInt64
	}
	s := &search{ctx: ctx, q: &q, records: records, hash: Hash(q.Topic, q.Key), from: q.LogMin}
	s.corruptFrom = math.MaxInt64
	s.budget = minBudget + 2*recordCost*int64(q.Max)
	if q.From > q.To || q.LogMin == q.LogEnd || len(q.Key) > message.MaxProperties {
		return Result{SearchedFrom: q.LogMin, CorruptFrom: s.corruptFrom}, ctx.Err()
	}
	files, _, err := x.open()
	if err != nil {
		return Result{}, err
	}
	defer closeAll(files)
	if err := s.buffered(); err != nil {
		return Result{}, err
	}
	if err := s.run(files); err != nil {
		return Result{}, err
	}
	r := Result{Offsets: s.found, SearchedFrom: s.from, CorruptFrom: s.corruptFrom}
	covered := append(append(s.excluded, q.Buffered.covered()), q.Keyless...)
	r.Uncovered = uncovered(files, q.LogMin, q.LogEnd, covered...)
	if len(r.Offsets) > q.Max {
		r.Offsets = r.Offsets[:q.Max]
		r.SearchedFrom = max(r.SearchedFrom, r.Offsets[q.Max-1])
	}
	slices.Reverse(r.Offsets)
	for _, f := range files {
		var corrupt *message.CorruptionError
		if errors.As(f.Err, &corrupt) {
			r.Corrupt = append(r.Corrupt, corrupt)
		}
	}
	return r, nil
}

// search is the state of one search.
type search struct {
	ctx     context.Context
	q       *Query
	records Records
	hash    int32
	block   block
	budget  int64
	found   []int64 // physical offsets of results, the newest first, at most q.Max+1
	from    int64   // found is complete from this physical offset on
	// excluded are first and last records of files, which are known not to have the key.
	excluded []Range

	corruptFrom int64 // see Result
	isSlotEmpty bool  // in the last file
}

// run searches the files, the newest first.
func (s *search) run(files []*file) error {
	order := slices.Clone(files)
	slices.SortStableFunc(order, func(a, b *file) int { return cmp.Compare(b.Header.EndOffset, a.Header.EndOffset) })
	for _, f := range order {
		if s.q.Trust != nil && f.usable() && !s.q.Trust(f.Header) {
			f.Err = errUntrusted
		}
		if !f.usable() || f.Header.BeginOffset >= s.q.LogEnd || len(s.found) > s.q.Max && f.Header.EndOffset < s.found[s.q.Max] {
			continue
		}
		if s.budget <= 0 {
			s.from = max(s.from, f.Header.EndOffset+1)
			break
		}
		found, err := s.chain(f)
		if err == nil {
			err = s.audit(f)
		}
		if isCorruption(err) {
			if f.Err = err; f.truncated() {
				f.Err = errTruncated
			} else {
				s.corruptFrom = min(s.corruptFrom, f.Header.BeginOffset)
			}
			continue
		}
		if err != nil && err != errBudget {
			return err
		}
		s.found = append(s.found, found...)
		slices.SortFunc(s.found, newestFirst) // files can overlap
		s.found = s.found[:min(len(s.found), s.q.Max+1)]
	}
	return s.ctx.Err()
}

// audit checks that a file whose chain was valid does not hide further keys.
func (s *search) audit(f *file) error {
	edges := f.passed.origin.Load()
	if edges == nil {
		read, err := f.checkOrigin(s.records, s.q.LogEnd)
		if err != nil {
			return err
		}
		edges = &read
		f.passed.origin.Store(edges)
	}
	for _, e := range edges {
		if len(e.hashes) > 0 && !slices.Contains(e.hashes, s.hash) {
			s.excluded = append(s.excluded, Range{e.offset, e.offset + 1})
		}
	}
	if !s.isSlotEmpty || f.passed.slotsUsed.Load() {
		return nil
	}
	doubtful, err := f.mayBeZeroed(s.hash % f.Layout.Slots)
	if err == nil && doubtful {
		err = f.checkSlotsUsed()
		f.passed.slotsUsed.Store(err == nil)
	}
	return err
}

func newestFirst(a, b int64) int { return cmp.Compare(b, a) }

// chain returns the results in one file, the newest first. After errBudget they are valid.
func (s *search) chain(f *file) (found []int64, err error) {
	c, err := newChain(f, s.hash%f.Layout.Slots, &s.block)
	if err != nil {
		return nil, err
	}
	s.isSlotEmpty = c.number == 0
	read := int64(-1) // physical offset of the record that was read last, which can have the key twice
	for {
		n, e, err := c.next()
		if err != nil {
			return nil, err
		}
		newer, known := slices.BinarySearchFunc(s.found, e.Offset, newestFirst)
		if n == 0 || e.Offset < s.q.LogMin || newer+len(found) > s.q.Max {
			return found, nil
		}
		if s.budget--; s.budget <= 0 {
			s.from = max(s.from, e.Offset+1)
			return found, errBudget
		}
		if err := s.ctx.Err(); err != nil {
			return nil, err
		}
		if e.Hash != s.hash || e.Offset >= s.q.LogEnd || known || e.Offset == read || !f.Header.mayMatch(n, e, s.q) {
			continue
		}
		s.budget -= recordCost
		read = e.Offset
		match, err := s.compare(f, n, e)
		if err != nil {
			return nil, err
		}
		if match {
			found = append(found, e.Offset)
		}
	}
}

// mayMatch reports whether entry n can belong to a record that was stored within the time range of a query.
// Entries have whole seconds. One more second on both sides allows for a begin timestamp that is slightly
// wrong, which [file.check] does not detect.
//
// Some entries have no usable time. That of entry 1 is relative to another file. 0 and the maximum stand for
// all times outside of the range. A time after the end of the file comes from a clock that was set back, or
// from corruption.
func (h *Header) mayMatch(n int32, e Entry, q *Query) bool {
	if n <= 1 || h.BeginTimestamp <= 0 || h.BeginTimestamp >= 1<<53 || e.Seconds > Seconds(h.BeginTimestamp, h.EndTimestamp) {
		return true
	}
	at := h.BeginTimestamp + 1000*int64(e.Seconds)
	return (at+1999 >= q.From || e.Seconds == math.MaxInt32) && (at-1000 <= q.To || e.Seconds == 0)
}

// compare reads the record of an entry, and reports whether it matches the query.
func (s *search) compare(f *file, n int32, e Entry) (bool, error) {
	v, err := f.record(s.records, n, e)
	return err == nil && v.Size() > 0 && s.q.Matches(&v), err
}

// uncovered returns the parts of [logMin, logEnd) that the index does not contain, in ascending order. files
// are in the order of their names. covered are further parts whose keys are known.
//
// A file has all keys of the records strictly between its begin and end offsets. Of the records at these two
// offsets it may have only some keys, and the adjacent files have the others. If a file begins with the last
// record of the previous file, the two files together have all keys of that record.
func uncovered(files []*file, logMin, logEnd int64, covered ...Range) (gaps []Range) {
	for i, f := range files {
		r := Range{f.Header.BeginOffset + 1, f.Header.EndOffset}
		if r.From == 1 { // no file is missing before the first record of the log
			r.From = 0
		}
		if i+1 < len(files) && files[i+1].usable() && files[i+1].Header.BeginOffset == r.To && files[i+1].Header.EndOffset > r.To {
			r.To++
		}
		if f.usable() && r.From < r.To {
			covered = append(covered, r)
		}
	}
	slices.SortFunc(covered, inLogOrder)
	at := logMin
	for _, r := range append(covered, Range{logEnd, logEnd}) {
		if from := min(r.From, logEnd); from > at {
			gaps = append(gaps, Range{at, from})
		}
		at = max(at, r.To)
	}
	return gaps
}
