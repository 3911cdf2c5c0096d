package indexer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/message"
)

// One rule covers every state of the index files: Open keeps them up to the first record whose keys they may lack, and
// adds the keys of all later records from the log.

// Start describes the index that recovery has found. Offsets are physical.
type Start struct {
	// Indexed is the offset below which the files contain the keys of all records, unless one is lost or corrupt.
	Indexed int64
	// RemoveFrom is the offset starting at which entries are removed, or math.MaxInt64.
	RemoveFrom int64
	// End is the offset at which the replay begins.
	End int64
	// QueueFileSize is the size that [Indexer.Derived] reports.
	QueueFileSize int64
	// Recorded describes the files at the last checkpoint. It is zero if that is not known.
	Recorded layout.Derived
	// Lost is called before a corrupt file is removed, with the offset starting at which keys are then missing. The
	// caller records it, so that an Open after a kill does not take the index for complete. A truncation calls it, too.
	Lost func(from int64) error
	// Progress receives the bytes of the log whose missing keys were added.
	Progress func(done, total int64)
	// Note receives a line for the operator.
	Note func(line string)
}

// Open opens the index for writing, and adds the keys that it lacks of the records before the replay. If the files
// cannot be written, the store opens without them: searches read the log, and checkpoints report the error.
func (x *Indexer) Open(ctx context.Context, start Start) error {
	err := x.openWriter(ctx, start)
	if err != nil {
		x.writer, x.failed, x.recorded = keyindex.FailedWriter(x.options.Dir, err), true, start.Recorded
	} else {
		x.recorded = layout.Derived{QueueFileSize: start.QueueFileSize, CorruptFrom: math.MaxInt64}
		defer x.recordSpan()
	}
	defer func() { x.keys = x.writer.TakeBuffer() }()
	indexed := start.Indexed
	if x.behind != notBehind {
		indexed = min(indexed, x.behind)
	}
	x.synced, x.behind = indexed, indexed
	if err == nil && !x.options.Disabled {
		_, err = x.addRange(ctx, indexed, start.End, func(pos int64) error {
			start.Progress(pos-indexed, start.End-indexed)
			return nil
		})
		if err == nil {
			x.behind = notBehind
		}
	}
	if err == nil || ctx.Err() != nil || mapfile.AtLimit(err) {
		return err
	}
	start.Note(fmt.Sprintf("index: cannot add the keys of records from %d on: %v", indexed, err))
	return nil
}

// openWriter removes the part of the index that cannot be trusted, and opens the rest. It sets behind if
// that removes keys below start.Indexed.
func (x *Indexer) openWriter(ctx context.Context, start Start) error {
	end := start.RemoveFrom
	lost := func(from int64) error {
		from = max(from, x.records.Log.Min())
		x.skipFrom(from)
		return start.Lost(from)
	}
	if start.Indexed < start.End && !x.options.Disabled { // a power cut may have ended a rebuild
		end = min(end, start.Indexed)
	}
	survey, err := keyindex.New(x.options.Dir, x.fileReader(ctx)).Survey(&Records{Log: x.records.Log}, end)
	if err != nil {
		return err
	}
	x.restoreKeyless(start, survey.Kept)
	if from := x.findMissingKeys(ctx, survey.Kept, start); from < start.Indexed {
		start.Note(fmt.Sprintf("index: rebuilding the keys of records from %d on", max(from, x.records.Log.Min())))
		if err := lost(from); err != nil {
			return err
		}
		end = min(end, from)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	for _, f := range survey.Refused {
		if f.Err != nil {
			start.Note(fmt.Sprintf("index: file removed: %v", f.Err))
		}
		if err := os.Remove(f.Path); err != nil {
			return err
		}
	}
	x.writer, err = keyindex.OpenWriter(x.options.Dir, end, keyindex.WriterOptions{
		Layout: keyindex.LayoutOf(x.options.Entries), Lost: lost, MayGrow: x.options.MayGrow,
		MaxEntries: x.options.MaxEntries, Keyless: x.addKeyless, Disk: x.options.Files.Disk(),
	})
	return err
}

// fileReader returns the reader of index files for [keyindex.New].
func (x *Indexer) fileReader(ctx context.Context) func(*os.File) io.ReaderAt {
	if !x.records.DropBehind {
		return nil
	}
	return func(f *os.File) io.ReaderAt { return x.options.Files.ColdReader(ctx, f) }
}

// maxKeySearch limits the search for keys before the first index file and after the last one, in bytes of the log. It
// applies if no checkpoint has recorded where the keys begin and end. Most of a log can be without keys.
const maxKeySearch = 64 << 20

// findMissingKeys returns the physical offset from which on some index files lack keys, or start.Indexed. The files
// have the keys within their ranges, so it reads the log between them.
func (x *Indexer) findMissingKeys(ctx context.Context, files []keyindex.Header, start Start) int64 {
	recorded, logMin, limit := start.Recorded, x.records.Log.Min(), start.Indexed
	isRecorded := recorded != layout.Derived{}
	if isRecorded {
		limit = min(limit, recorded.CorruptFrom)
	}
	hasKeys := func(from, after, to int64) bool {
		return !x.options.Disabled && x.hasKeys(ctx, max(from, logMin), after, min(to, limit))
	}
	from, to := logMin, limit
	if len(files) > 0 {
		to = files[0].BeginOffset
	}
	if isRecorded {
		from = recorded.FirstKey
	} else {
		to = min(to, from+maxKeySearch)
	}
	if hasKeys(from, -1, to) {
		return logMin
	}
	for i, f := range files {
		switch {
		case i+1 < len(files):
			to = files[i+1].BeginOffset
		case isRecorded:
			to = recorded.LastKey + 1
		default:
			to = max(f.EndOffset, logMin) + maxKeySearch
		}
		if hasKeys(f.EndOffset, f.EndOffset, to) {
			return f.EndOffset // another file may have had some keys of that record
		}
	}
	return limit
}

// hasKeys reports whether a record with keys begins between the physical offsets after and to. It reads the log from
// the record at from on. It returns false if that fails, because a rebuild would fail as well. If it has read
// the whole range and found no key, searches skip the range.
func (x *Indexer) hasKeys(ctx context.Context, from, after, to int64) (found bool) {
	if max(from, after+1) >= to {
		return false
	}
	done, isWhole, end := errors.New("done"), true, from
	err := x.records.Read(ctx, from, to, func(v *message.View, pos int64) error {
		for range v.IndexKeys() {
			found = pos > after
		}
		if found {
			return done
		}
		end = pos + int64(v.Size())
		return nil
	}, func(*message.CorruptionError, int64, int64) error {
		isWhole = false
		return nil
	})
	if err == nil && isWhole {
		x.addKeyless(keyindex.Range{From: max(from, after+1), To: end})
	}
	return found
}
