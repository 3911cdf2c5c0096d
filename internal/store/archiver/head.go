package archiver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"iter"

	"github.com/warmlog/warmlog/internal/files/archived"
	"github.com/warmlog/warmlog/internal/files/kinds"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/record"
	"github.com/warmlog/warmlog/internal/store/statelog"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// Each record has a whole head, so only the last one counts. It lies after the log that it covers, and so usually
// outlasts all deleted segments. But a truncation can take it back, and it can be corrupt. So the file warmlog/archive
// has the head under which this node has deleted its last segment (TestArchiveOutlastsTheLossOfItsRecords).

// heads are those that a node knows.
type heads struct {
	recorded *archived.Head // in the last confirmed record, or nil; the zero head ends an archive
	kept     kept
	// offered is the last head in the log of the master, confirmed or not. It counts in the term offeredIn.
	offered   archived.Head
	offeredIn int64
	removals  map[archived.Name]archived.Removal // those of kept; immutable
	// recordEnd is the physical offset after the last confirmed record.
	recordEnd int64
	// origin is the branch in which this log continues, or zero for that of its head.
	origin archived.Origin
	// freed is from the confirmed records, and freeing from the present term of this master.
	freed, freeing freed
}

// kept is the value in the file: see [layout.Sealed].
type kept struct {
	// Head ends where the log begins at the latest. No truncation can change the messages below that.
	Head archived.Head `json:"head"`
	// Removals are from segments that were deleted before their upload.
	Removals []keptRemoval `json:"removals,omitempty"`

	// These reveal a copy of the store, and may be missing: see copy.go.
	Files  string          `json:"files,omitempty"`
	Origin archived.Origin `json:"origin,omitzero"`
}

type keptRemoval struct {
	Topic []byte `json:"topic"` // need not be UTF-8
	Queue int32  `json:"queue"`
	archived.Removal
}

// Head returns the head that counts for the readers of this log. It reads nothing, so it can lack the last records.
func (a *Archiver) Head() archived.Head {
	logMin := a.options.Log.Min()
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.heads.choose(a.heads.recorded, logMin)
}

// choose returns the head of a record, which may be nil, unless the kept one has more of the deleted log.
func (h *heads) choose(recorded *archived.Head, logMin int64) archived.Head {
	head := h.kept.Head
	head.End = min(head.End, logMin)
	if recorded != nil && (recorded.Log != head.Log || recorded.End >= head.End) {
		return *recorded
	}
	return head
}

// recordBody is the body of a record as JSON.
type recordBody struct {
	Version int `json:"version"`
	archived.Head
	// Freed are removals that its root lacks, because the bucket is full: see full.go.
	Freed []keptRemoval `json:"freed,omitempty"`
}

const recordVersion = 1

func recordOf(h archived.Head, freed ...keptRemoval) *message.Message {
	body, _ := json.Marshal(recordBody{recordVersion, h, freed}) // cannot fail
	return &message.Message{Topic: work.JournalTopic, QueueID: work.ArchiveQueue, Body: body}
}

func decode(v *message.View) (*recordBody, error) {
	if err := layout.CheckJSONVersion("the record of the archive", v.Body(), recordVersion); err != nil {
		return nil, err
	}
	var body recordBody
	err := json.Unmarshal(v.Body(), &body)
	if err != nil || body.Version != recordVersion || body.End < 0 || body.End > v.PhysicalOffset() {
		return nil, statelog.ErrMalformed
	}
	return &body, nil
}

// state is an archiver as a [statelog.State].
type state struct{ *Archiver }

// maxReplayed is the number of the last records that are read. The earlier ones matter only if all these are corrupt.
const maxReplayed = 16

// Restore forgets the records.
func (s state) Restore(ctx context.Context) (from int64) {
	s.applied, s.appliedFreed = nil, nil
	if q, ok := s.options.Queues.Find(work.JournalTopic, work.ArchiveQueue); ok {
		if end, _ := q.End(ctx); end > maxReplayed {
			from, _, _ = q.Locate(ctx, end-maxReplayed) // after an error all are read
		}
	}
	return from
}

// Apply takes the head of a record.
func (s state) Apply(v *message.View) error {
	body, err := decode(v)
	if err != nil {
		return err
	}
	if s.applied != nil && s.applied.Log != body.Log {
		s.appliedFreed = nil
	}
	s.applied, s.appliedEnd, s.appliedFreed = &body.Head, record.End(v), s.appliedFreed.with(body.Freed)
	return nil
}

// Settle shows the last head.
func (s state) Settle(context.Context, int64) {
	s.mu.Lock()
	s.heads.recorded, s.heads.recordEnd, s.heads.freed = s.applied, s.appliedEnd, s.appliedFreed
	s.mu.Unlock()
	s.checkBucket()
}

// Snapshot saves nothing. [Archiver.BeforeExpiry] writes the file, because only it knows where the log will begin.
func (s state) Snapshot(statelog.Mark) func(context.Context) error { return nil }

// lastHidden returns the head of the last record that was not dispatched before the call, or nil.
func (a *Archiver) lastHidden(ctx context.Context) (last *archived.Head, err error) {
	var from int64
	if q, ok := a.options.Queues.Find(work.JournalTopic, work.ArchiveQueue); ok {
		if from, err = q.End(ctx); err != nil {
			return nil, err
		}
	}
	for v, err := range a.options.States.Written(ctx, work.ArchiveQueue, from) {
		if err == nil {
			if body, _ := decode(v); body != nil { // the reader reports an error once the record is confirmed
				last = &body.Head
			}
		} else if !statelog.IsGap(err) {
			return nil, err
		}
	}
	return last, nil
}

// recorded yields the heads in the confirmed records that reach the beginning of the log, the earliest first.
func (a *Archiver) recorded(ctx context.Context) iter.Seq[archived.Head] {
	return func(yield func(archived.Head) bool) {
		for v, err := range a.options.States.Confirmed(ctx, work.ArchiveQueue, 0) {
			if err != nil {
				continue
			}
			if body, err := decode(v); err == nil && body.End >= a.options.Log.Min() && !yield(body.Head) {
				return
			}
		}
	}
}

// loadRoot returns the root of a head. If the bucket lacks the last uploads, it returns an earlier one, provided that
// the log still has all messages after that.
func (a *Archiver) loadRoot(ctx context.Context, h archived.Head) (*archived.Root, error) {
	r, err := a.client.Load(ctx, h)
	if errors.Is(err, archived.ErrNoRoot) {
		if earlier, failure := a.client.LoadEarlier(ctx, h, a.recorded(ctx)); earlier != nil || failure != nil {
			return earlier, failure
		}
	}
	return r, err
}

// LastRecord returns the commit of the last confirmed record, and the physical offset after it.
func (a *Archiver) LastRecord() (commit, end int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.heads.recorded == nil {
		return 0, 0
	}
	return a.heads.recorded.Root.Commit, a.heads.recordEnd
}

// errFile is the corruption of the file.
var errFile = kinds.New("bad-archive-head", "the head of the archive cannot be read")

func (a *Archiver) file() layout.Sealed {
	return layout.Sealed{Path: a.options.Paths.Archive(), Name: "archive", Kind: errFile}
}

func (a *Archiver) loadKept() error {
	var k kept
	switch err := a.file().Read(&k); {
	case err == nil:
		a.setKept(k)
		a.setOrigin(k.Origin)
		a.place.saved = k.Files
	case errors.Is(err, message.ErrCorrupt):
		a.options.Logger.Warn("only the records in the log tell of the archive", "error", err)
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	return nil
}

func (a *Archiver) setKept(k kept) {
	removals := map[archived.Name]archived.Removal{}
	for _, r := range k.Removals {
		removals[archived.Name{Topic: string(r.Topic), ID: r.Queue}] = r.Removal
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.heads.kept, a.heads.removals = k, removals
}

// save replaces the file, unless neither it nor the new value has an archive. The caller holds saving.
func (a *Archiver) save(k kept) error {
	a.mu.Lock()
	isNeeded := k.Head.Exists() || a.heads.kept.Head.Exists()
	a.mu.Unlock()
	if !isNeeded {
		return nil
	}
	return a.write(k)
}

// write replaces the file, with the present place and origin. The caller holds saving.
func (a *Archiver) write(k kept) error {
	k.Files, k.Origin = a.place.present, a.Origin()
	if err := a.options.State.SetArchived(); err != nil {
		return err
	}
	if err := a.options.Reserve.Spend(func() error { return a.file().Write(k) }); err != nil {
		return fmt.Errorf("save the head of the archive: %w", err)
	}
	a.setKept(k)
	a.place.saved = k.Files
	return nil
}

// Offer returns the head for [Archiver.Adopt] at a node that copies this log, and for the retention of this one. A full
// slave cannot store the record that would let it free its disk, so the head may be that of an unconfirmed record. Its
// objects have only confirmed messages all the same.
//
// The record of a later root replaces the offer even if its End is lower, because the master uploads the rest again.
func (a *Archiver) Offer() archived.Head {
	head, term := a.Head(), a.options.Host.Term()
	a.mu.Lock()
	defer a.mu.Unlock()
	offered, recorded := a.heads.offered, a.heads.recorded
	isLatest := recorded == nil || offered.Log == head.Log && offered.Root.Commit >= recorded.Root.Commit
	if a.heads.offeredIn == term && isLatest && offered.End > head.End {
		return offered
	}
	return head
}

func (a *Archiver) setOffered(h archived.Head, term int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.heads.offered, a.heads.offeredIn = h, term
}

// Adopt takes the head of another node, whose log this one is a part of. It is on disk when Adopt returns, if this log
// lacks a record for the messages below it. The zero head withdraws the last one.
//
// begin is where an empty log is about to begin, or 0. It must have the head first, or readers would miss the archive.
func (a *Archiver) Adopt(h archived.Head, begin int64) error {
	o := &a.options
	if a.setOffered(h, o.Host.Term()); !h.Exists() {
		return nil
	}
	defer a.checkBucket()
	return o.Host.WhileOpen(func() error {
		a.saving.Lock()
		defer a.saving.Unlock()
		h.End = min(h.End, max(o.Log.Min(), begin))
		a.mu.Lock()
		own := a.heads.kept.Head
		a.mu.Unlock()
		if own.Log == h.Log && own.End >= h.End {
			return nil
		}
		return a.save(kept{Head: h})
	})
}

// StartOver forgets the archive before the whole log is deleted. The caller has the store alone.
func (a *Archiver) StartOver() error {
	a.saving.Lock()
	defer a.saving.Unlock()
	a.mu.Lock()
	a.heads.recorded, a.heads.offered, a.heads.freed = nil, archived.Head{}, nil
	a.mu.Unlock()
	return a.save(kept{})
}
