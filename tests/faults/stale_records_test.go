package faults_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/offline"
)

// endsAt checks the end of the log, and that only Inspect reports the bytes after it.
func endsAt(t *testing.T, store *warmlog.Store, s *storetest.Store, end int64, kind error) *message.CorruptionError {
	t.Helper()
	if _, max := store.Bounds(); max != end {
		t.Errorf("the log ends at %d, want %d", max, end)
	}
	info, err := offline.Inspect(context.Background(), store)
	must(t, err)
	path, at := s.Segment(end)
	if info.End == nil || !errors.Is(info.End, kind) || info.End.File != path || info.End.Offset != at {
		t.Errorf("end: %v, want %s at byte %d: %v", info.End, path, at, kind)
	}
	if d := store.Corruptions(); len(d) > 0 {
		t.Errorf("bytes after the end are reported as corruption: %v", d)
	}
	v, err := offline.Verify(context.Background(), store, nil, func(d *message.CorruptionError) { t.Errorf("verify: %v", d) })
	must(t, err)
	if kind != message.ErrMagic && !mentions(v.Notes, filepath.Base(path), fmt.Sprint(end)) {
		t.Errorf("verify reports %q about the tail", v.Notes)
	}
	return info.End
}

// The free part of the last segment contains records that belong to other offsets.
func TestStaleSegmentCopyAtTailEndsLog(t *testing.T) {
	storetest.Each(t, modes, func(t *testing.T, leave func(*storetest.Store)) {
		for _, o := range []storetest.Options{{}, {WithCRC: true}, {Begin: 7 << 14}} {
			for _, from := range []int{0, 1, 5} { // index of the record that is at the end of the log
				o.SegmentSize, o.QueueFileSize = 1<<14, 2000
				s := storetest.New(t, t.TempDir(), o)
				s.Fill("orders", 3, o.Begin+2<<14+5000)
				end := s.Pos()
				leave(s)
				path, at := s.Segment(end)
				first := s.All[from]
				earlier, skip := s.Segment(first.Offset)
				storetest.WriteAt(t, path, at, storetest.ReadAt(t, earlier, skip, int(min(o.SegmentSize-at, o.SegmentSize-skip))))
				store := storetest.Open(t, s.Dir(), warmlog.Options{})
				storetest.Holds(t, store, s.All)
				endsAt(t, store, s, end, message.ErrMisplaced)
				store.Close()
			}
		}
	})
}

// The error about a misplaced record names both offsets. They distinguish a recycled file from a wrong copy.
func TestMisplacedRecordErrorNamesBothOffsets(t *testing.T) {
	s := storetest.New(t, t.TempDir(), storetest.Options{SegmentSize: 1 << 14, QueueFileSize: 2000})
	s.Fill("orders", 3, 1<<14+5000)
	end, second := s.Pos(), s.All[1]
	s.Close()
	path, at := s.Segment(end)
	earlier, skip := s.Segment(second.Offset)
	storetest.WriteAt(t, path, at, storetest.ReadAt(t, earlier, skip, int(second.Size)))
	store := storetest.Open(t, s.Dir(), warmlog.Options{})
	cut := endsAt(t, store, s, end, message.ErrMisplaced)
	_, _, err := store.Record(end, nil) // above the end of the log
	if !errors.Is(err, commitlog.ErrBeyond) {
		t.Error(err)
	}
	if !mentions([]string{cut.Error()}, path, fmt.Sprint(second.Offset), fmt.Sprint(end)) {
		t.Errorf("%q does not contain the found offset %d and the expected offset %d", cut, second.Offset, end)
	}
}

// The log was longer once and was truncated. Valid records remain after its end, separated by an invalid one.
// They stay hidden.
func TestStaleRecordsAfterTailStayHidden(t *testing.T) {
	tails := map[string]struct {
		corrupt func(rec []byte)
		kind    error
	}{
		"torn":         {func(rec []byte) { clear(rec[len(rec)/2:]) }, message.ErrLengths},
		"never there":  {func(rec []byte) { clear(rec) }, message.ErrMagic},
		"another body": {func(rec []byte) { rec[len(rec)-60] ^= 1 }, message.ErrBodyCRC},
		"stale":        {func(rec []byte) { binary.BigEndian.PutUint64(rec[28:], 12) }, message.ErrMisplaced},
	}
	storetest.Each(t, modes, func(t *testing.T, leave func(*storetest.Store)) {
		storetest.Each(t, tails, func(t *testing.T, tail struct {
			corrupt func(rec []byte)
			kind    error
		}) {
			s := storetest.New(t, t.TempDir(), storetest.Options{SegmentSize: 1 << 14, QueueFileSize: 2000})
			s.Fill("orders", 3, 2<<14+4000)
			s.Flush()
			end, kept := s.Pos(), len(s.All)
			s.Fill("orders", 3, 2<<14+12000) // the old records, without queue entries
			s.FlushLog()
			s.Drop()
			leave(s)
			path, at := s.Segment(end)
			rec := storetest.ReadAt(t, path, at, int(s.All[kept].Size))
			tail.corrupt(rec)
			storetest.WriteAt(t, path, at, rec)
			store := storetest.Open(t, s.Dir(), warmlog.Options{})
			storetest.Holds(t, store, s.All[:kept])
			endsAt(t, store, s, end, tail.kind)
		})
	})
}

// A blank of any length ends a segment, whatever follows its first eight bytes.
func TestBlanksOfAnyLengthEndSegment(t *testing.T) {
	storetest.Each(t, modes, func(t *testing.T, leave func(*storetest.Store)) {
		for _, left := range []int64{8, 9, 10, 11, 12, 100, 1 << 13} {
			for _, stale := range []bool{false, true} {
				s := storetest.New(t, t.TempDir(), storetest.Options{SegmentSize: 1 << 14, QueueFileSize: 2000})
				for seg := range int64(3) {
					s.Fill("orders", 2, seg<<14+6000)
					s.Leave("orders", 1, left)
					blank := s.Pos()
					s.Blank()
					if stale { // valid records, if the blank did not cover them
						s.Flush()
						at := blank + framing.BlankSize
						for n := int64(0); at < blank+left; n++ {
							rec := s.Encode(storetest.Message("orders", 0, 500+n, 10), 500+n, at, 1700000000000)
							if at+int64(len(rec)) > blank+left {
								break
							}
							path, in := s.Segment(at)
							storetest.WriteAt(t, path, in, rec)
							at += int64(len(rec))
						}
					}
				}
				// The last segment ends with a blank, and there is no next segment.
				leave(s)
				store := storetest.Open(t, s.Dir(), warmlog.Options{})
				if _, max := store.Bounds(); max != 3<<14 {
					t.Errorf("blank of %d bytes: the log ends at %d, want %d", left, max, 3<<14)
				}
				storetest.Holds(t, store, s.All)
				_, corruption := storetest.Verify(t, s.Dir())
				for _, d := range corruption {
					t.Errorf("blank of %d bytes: %v", left, d)
				}
				store.Close()
			}
		}
	})
}

// A blank must reach the end of its segment. Any other length is corruption.
func TestBlankOfWrongLengthIsCorruption(t *testing.T) {
	wrong := map[string]func(left int32) int32{
		"a byte short": func(left int32) int32 { return left - 1 },
		"a byte long":  func(left int32) int32 { return left + 1 },
		"in the middle": func(left int32) int32 {
			return left / 2
		},
		"eight bytes":     func(int32) int32 { return 8 },
		"nothing":         func(int32) int32 { return 0 },
		"negative":        func(int32) int32 { return -8 },
		"a whole segment": func(int32) int32 { return 1 << 14 },
	}
	storetest.Each(t, modes, func(t *testing.T, leave func(*storetest.Store)) {
		storetest.Each(t, wrong, func(t *testing.T, length func(int32) int32) {
			// At the end of the log it ends the log.
			s := storetest.New(t, t.TempDir(), storetest.Options{SegmentSize: 1 << 14, QueueFileSize: 2000})
			s.Fill("orders", 2, 1<<14+6000)
			end := s.Pos()
			leave(s)
			path, at := s.Segment(end)
			b := make([]byte, framing.BlankSize)
			framing.PutBlank(b, length(int32(1<<14-at)))
			storetest.WriteAt(t, path, at, b)
			store := storetest.Open(t, s.Dir(), warmlog.Options{})
			storetest.Holds(t, store, s.All)
			endsAt(t, store, s, end, commitlog.ErrBlank)
			store.Close()

			// Over a record in the middle of the log it costs that record only.
			s = storetest.New(t, t.TempDir(), storetest.Options{SegmentSize: 1 << 14, QueueFileSize: 2000})
			s.Fill("orders", 2, 2<<14+6000)
			leave(s)
			victim := 10
			path, at = s.Segment(s.All[victim].Offset)
			framing.PutBlank(b, length(int32(1<<14-at)))
			storetest.WriteAt(t, path, at, b)
			store = storetest.Open(t, s.Dir(), warmlog.Options{})
			if d := store.Corruptions(); len(d) != 1 || !isCorruptionAt(d[0], path, at) || !errors.Is(d[0], commitlog.ErrBlank) {
				t.Errorf("corruption: %v, want one at byte %d of %s", d, at, path)
			}
			got := map[int64]bool{}
			for _, id := range []int32{0, 1} {
				for _, off := range storetest.Drain(t, store, "orders", id, 0).Offsets {
					got[off*2+int64(id)] = true
				}
			}
			if len(got) != len(s.All)-1 || got[int64(victim)] {
				t.Errorf("%d of %d messages, with the overwritten one: %v", len(got), len(s.All), got[int64(victim)])
			}
			store.Close()

			// At the end of a full segment it is reported, and the next segment is there.
			s = storetest.New(t, t.TempDir(), storetest.Options{SegmentSize: 1 << 14, QueueFileSize: 2000})
			s.Fill("orders", 2, 10000)
			s.Leave("orders", 0, 50)
			blank := s.Pos()
			s.Blank()
			s.Fill("orders", 2, 1<<14+6000)
			leave(s)
			path, at = s.Segment(blank)
			framing.PutBlank(b, length(50))
			storetest.WriteAt(t, path, at, b)
			store = storetest.Open(t, s.Dir(), warmlog.Options{})
			if d := store.Corruptions(); length(50) != 50 && (len(d) != 1 || !isCorruptionAt(d[0], path, at)) {
				t.Errorf("corruption: %v, want one at byte %d of %s", d, at, path)
			}
			for _, id := range []int32{0, 1} {
				if got, want := storetest.Drain(t, store, "orders", id, 0).Offsets, s.Of("orders", id); len(got) != len(want) {
					t.Errorf("orders/%d: %d messages, want %d", id, len(got), len(want))
				}
			}
			store.Close()
		})
	})
}
