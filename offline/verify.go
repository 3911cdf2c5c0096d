package offline

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/message"
)

// Verification counts what [Verify] compared. Its JSON is the result of the command verify.
type Verification struct {
	Segments     int      `json:"segments"`
	Bytes        int64    `json:"bytes"`   // of the log
	Records      int64    `json:"records"` // valid ones
	Queues       int      `json:"queues"`
	Entries      int64    `json:"queueEntries"` // entries that match their record
	IndexFiles   int      `json:"indexFiles"`
	IndexEntries int64    `json:"indexEntries"`
	Corruption   int64    `json:"damage"` // number of mismatches
	Notes        []string `json:"told"`   // findings that are no corruption, one line each
	Behind       []string `json:"-"`      // notes about missing queue and index entries, which the next writer adds
}

// Verify reads the whole log, all queue files and the index, and compares them. It also verifies the checksums of the
// files with state, such as config/topics.json. It calls corrupt for each mismatch, with the file, the offset in it,
// and the kind. A torn tail, which recovery removes, is no corruption. Neither are queue and index entries that are
// not written yet. Verification.Notes lists both. progress may be nil.
//
// A part of the log that is missing, although retention has not deleted it, is a corruption that is also a
// [warmlog.ErrLogMissing]. Verify fails if the directory is no store.
//
// Verify leaves the places of corrupt records in the file warmlog/findings. The present or next writer of the store
// then lists them, and has them repaired from a replica.
func Verify(ctx context.Context, s *warmlog.Store, progress func(warmlog.Progress), corrupt func(*message.CorruptionError)) (*Verification, error) {
	found := findings{paths: parts.Of(s).Paths}
	v, err := verify(ctx, s, progress, func(c *message.CorruptionError) {
		found.add(c)
		corrupt(c)
	})
	notes := found.save() // also if the verification has ended early
	if err == nil {
		v.Notes = append(v.Notes, notes...)
	}
	return v, err
}

// verify is Verify without a change of the store.
func verify(
	ctx context.Context, s *warmlog.Store, progress func(warmlog.Progress), corrupt func(*message.CorruptionError),
) (*Verification, error) {
	defer dropBehind(s)()
	v := verifier{store: s, recovery: s.Recovery(), result: &Verification{Notes: append([]string{}, s.Notes()...)}, reported: map[int64]bool{}}
	v.report = func(c *message.CorruptionError) {
		if v.isOutdated(c) {
			return
		}
		if v.atTail {
			v.torn++
			return
		}
		v.result.Corruption++
		corrupt(c)
	}
	losses, err := findLosses(ctx, s)
	if err != nil {
		return nil, err
	}
	for _, loss := range losses {
		v.report(loss)
	}
	paths := parts.Of(s).Paths
	for _, c := range layout.CorruptFiles(paths) {
		v.report(c)
	}
	_, err = os.Stat(paths.ConsumeQueueExt())
	v.ext = err == nil
	defer func() {
		for _, c := range v.queues {
			c.queue.Close()
		}
	}()
	if err := v.openQueues(ctx, paths.ConsumeQueue()); err != nil {
		return nil, err
	}
	index := coldIndex(s)
	_, notes, err := index.Files()
	if err != nil {
		return nil, err
	}
	v.result.Notes = append(v.result.Notes, notes...)
	if v.index, err = index.NewChecker(v.report); err != nil {
		return nil, err
	}
	defer v.index.Close()
	if err := v.log(ctx, progress); err != nil {
		return nil, err
	}
	keys := v.index.Finish(!v.recovery.Clean)
	v.result.IndexFiles, v.result.IndexEntries = keys.Files, keys.Entries
	if err := v.finishQueues(); err != nil {
		return nil, err
	}
	if err := v.obstacles(); err != nil {
		return nil, err
	}
	v.notes(&keys)
	return v.result, nil
}

type verifier struct {
	store    *warmlog.Store
	recovery warmlog.Recovery
	report   func(*message.CorruptionError)
	result   *Verification
	queues   map[consumequeue.Named]*queueCheck
	deleted  map[consumequeue.Named]int64 // records below this physical offset are deleted
	index    *keyindex.Checker
	ext      bool // there are ext files, to which a tag code may point
	// lacksSums is set if the file with the checksums of the queue entries is corrupt. No reader relies on its rows.
	lacksSums bool

	begin, end int64      // physical offsets of the log, at the start of the verification
	listed     int64      // end of the log before the queues were listed
	gaps       [][2]int64 // parts of the log that are corrupt, or were deleted before their turn, by physical offset
	// unplaced is an upper limit of the records so far whose place in a queue is unknown: those that fit into the gaps,
	// and the misnumbered ones.
	unplaced int64
	// reported has the physical offsets of records that do not match their queue.
	reported map[int64]bool
	// atTail is set for the last record of a store that was not closed. Bytes that no checksum covers may be missing
	// in it, so a mismatch is a torn write.
	atTail bool
	// comparing is the queue whose files are being compared with the log, or nil.
	comparing *queueCheck

	last                             int64 // physical offset of the last record
	back                             int64 // largest difference by which a store time lies below an earlier one, in ms
	torn, behind, ahead, lost, stale int64 // counters for the notes
}

// log reads the log from its beginning to its end.
func (v *verifier) log(ctx context.Context, progress func(warmlog.Progress)) error {
	parts.Of(v.store).Ends() // finds what another process has written since Open
	begin, end := v.store.Bounds()
	v.end = end
	v.result.Segments, v.result.Bytes = len(v.store.Segments()), end-begin
	next, isCorrupt := begin, false // where the next record should begin, and whether corruption was found there
	newest := int64(0)
	for rec, err := range v.store.Records(ctx, begin) {
		var c *message.CorruptionError
		if errors.As(err, &c) {
			isCorrupt = true
			if !errors.Is(c, layout.ErrHole) { // that is among the losses
				v.report(c)
			}
			continue
		}
		if err != nil {
			return err
		}
		pos := rec.PhysicalOffset()
		v.skip(next, pos, isCorrupt)
		next, isCorrupt = pos+int64(rec.Size()), false
		if v.result.Records++; v.result.Records%1024 == 0 {
			report(progress, "verifying", pos-begin, end-begin)
		}
		newest = max(newest, rec.StoreTimestamp())
		v.last, v.back = pos, max(v.back, newest-rec.StoreTimestamp())
		v.atTail = !v.recovery.Clean && next == end
		v.index.Record(rec)
		err = v.record(rec, pos)
		v.atTail = false
		if err != nil {
			return err
		}
	}
	v.skip(next, end, isCorrupt)
	return nil
}

// obstacles reports what keeps the log or a queue from growing.
func (v *verifier) obstacles() error {
	all, err := findObstacles(v.store)
	for _, o := range all {
		if o.mayBeTorn && !v.recovery.Clean {
			v.result.Notes = append(v.result.Notes, o.note())
		} else {
			v.report(o.CorruptionError)
		}
	}
	for _, c := range findQueueObstacles(v.store) {
		v.report(c)
	}
	if dir := parts.Of(v.store).Paths.CommitLog(); isWriteProtected(dir) {
		v.result.Notes = append(v.result.Notes, writeProtectedNote(dir))
	}
	return err
}

// skip notes that the scan has returned no record between two physical offsets. If these bytes are corrupt, or the
// retention of a running store has deleted them, queues and index can rightly have entries for them.
func (v *verifier) skip(from, to int64, isCorrupt bool) {
	if from >= to {
		return
	}
	isGivenUp := to-from >= v.store.SegmentSize() // a repair has replaced a missing segment by one without records
	if begin, _ := v.store.Bounds(); !isCorrupt && !isGivenUp && from >= begin {
		return // the blank at the end of a segment
	}
	v.gaps = append(v.gaps, [2]int64{from, to})
	v.unplaced += (to - from) / framing.MinSize
	v.index.Gap(from, to)
}

// notes adds the findings that are no corruption.
func (v *verifier) notes(keys *keyindex.Summary) {
	r := v.result
	note := func(on bool, format string, args ...any) {
		if on {
			r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
		}
	}
	end := v.recovery.End
	note(!errors.Is(end, message.ErrMagic), "tail: %v; recovery ends the log here, at physical offset %d", end, v.end)
	note(v.torn > 0, "the last record, at %d, may be torn: it has %d mismatches with queues and index", v.last, v.torn)
	note(v.ahead > 0, "queues are ahead of the log by %d entries, which recovery removes", v.ahead)
	note(v.lost > 0, "%d messages are lost: their records are corrupt", v.lost)
	note(v.stale > 0, "%d records belong to queues that were deleted and created again", v.stale)
	note(keys.Ahead > 0, "the index is ahead of the log by %d keys, which recovery removes", keys.Ahead)
	note(keys.Outside > 0, "%d keys are in parts of the log that the index does not cover", keys.Outside)
	note(v.back > 0, "the clock was set back by %d ms", v.back)
	note(!v.recovery.Clean, "the store was not closed, or is in use")
	behind := len(r.Notes)
	note(v.behind > 0, "queues are behind the log by %d messages", v.behind)
	note(keys.Behind > 0, "the index is behind the log by %d keys", keys.Behind)
	note(v.lacksSums, "some checksums of the queues are unreadable, so filtered pulls read more until the next scrub")
	r.Behind = r.Notes[behind:]
}
