package record_test

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"testing"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/readahead"
	"github.com/warmlog/warmlog/internal/store/record"
	"github.com/warmlog/warmlog/internal/testing/enginetest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// fixture is a queue of nine messages in three segments. Its tests corrupt the one at the offset victim.
type fixture struct {
	*enginetest.Parts
	t       *testing.T
	source  *record.Source
	places  []int64              // physical offsets of the messages
	repair  func() (bool, error) // the result of a wait for a repair
	awaited []int64              // the physical offsets of those waits
}

const victim = 1

func newFixture(t *testing.T) *fixture {
	f := &fixture{Parts: enginetest.NewParts(t), t: t, repair: func() (bool, error) { return false, nil }}
	for _, r := range f.Dispatch(t, 0, 9) {
		f.places = append(f.places, r.Offset)
	}
	storetest.Must(t, f.Checkpoints.Save(t.Context())) // writes the files of the queue
	cache := readahead.New(f.Log.Log, readahead.Options{})
	f.source = &record.Source{
		Log: f.Log.Log, ReadAhead: cache, LastRewind: f.Dispatcher.LastRewind,
		AwaitRepair: func(_ context.Context, off int64) (bool, error) {
			f.awaited = append(f.awaited, off)
			return f.repair()
		},
	}
	return f
}

// flip changes a bit in the victim. A second call restores it.
func (f *fixture) flip(in int64) {
	storetest.FlipInLog(f.t, string(f.Paths), enginetest.SegmentSize, f.places[victim]+in)
}

// each runs a test with a reader of single messages and with a stream.
func each(t *testing.T, test func(*testing.T, *fixture, *record.Reader)) {
	storetest.Each(t, map[string]bool{"single": false, "stream": true}, func(t *testing.T, isStream bool) {
		f := newFixture(t)
		r := f.source.Reader(f.Queue(0))
		if isStream {
			r = f.source.Stream(f.Queue(0), int64(len(f.places)))
		}
		test(t, f, r)
	})
}

// readsAll checks that a reader gets each message, or an error for the victim, after a number of waits for it.
func (f *fixture) readsAll(r *record.Reader, want error, waits int) {
	f.t.Helper()
	for off, physical := range f.places {
		v, err := r.Read(f.t.Context(), int64(off))
		switch {
		case off == victim && want != nil:
			if !errors.Is(err, want) {
				f.t.Errorf("message %d: %v, want %v", off, err, want)
			}
		case err != nil || v.PhysicalOffset() != physical:
			f.t.Errorf("message %d is not the record at %d; error: %v", off, physical, err)
		}
	}
	if !slices.Equal(f.awaited, slices.Repeat([]int64{f.places[victim]}, waits)) {
		f.t.Errorf("waits at %v, want %d at %d", f.awaited, waits, f.places[victim])
	}
}

func TestWrongEntryIsRebuiltWithoutAWait(t *testing.T) {
	storetest.Each(t, map[string]func(*fixture) consumequeue.Entry{
		"zeros":          func(*fixture) consumequeue.Entry { return consumequeue.Entry{} },
		"beyond the log": func(*fixture) consumequeue.Entry { return consumequeue.Entry{Offset: 1 << 40, Size: 1000} },
		"another message": func(f *fixture) consumequeue.Entry {
			return consumequeue.Entry{Offset: f.places[0], Size: int32(f.places[1])}
		},
	}, func(t *testing.T, wrong func(*fixture) consumequeue.Entry) {
		each(t, func(t *testing.T, f *fixture, r *record.Reader) {
			path := filepath.Join(consumequeue.Dir(f.Paths.ConsumeQueue(), enginetest.Topic, 0), layout.FileName(0))
			storetest.WriteAt(t, path, victim*consumequeue.EntrySize, wrong(f).AppendTo(nil))
			f.readsAll(r, nil, 0)
		})
	})
}

func TestCorruptRecordIsGivenUpOnlyAfterOneWait(t *testing.T) {
	type wait struct {
		repairs, again bool
		err, want      error
	}
	waits := map[string]wait{
		"repaired":      {repairs: true, again: true},
		"still corrupt": {again: true, want: message.ErrCorrupt},
		"no replica":    {want: message.ErrCorrupt},
		"interrupted":   {err: context.Canceled, want: context.Canceled},
	}
	places := map[string]int64{"body": storetest.InBody, "head": storetest.InMagic}
	storetest.Each(t, places, func(t *testing.T, in int64) {
		storetest.Each(t, waits, func(t *testing.T, w wait) {
			corrupt := func(f *fixture) {
				f.flip(in)
				f.repair = func() (bool, error) {
					if w.repairs {
						f.flip(in)
						storetest.Must(f.t, f.Queue(0).Rebuild(f.t.Context(), victim, true)) // as the repairer does
					}
					return w.again, w.err
				}
			}
			each(t, func(_ *testing.T, f *fixture, r *record.Reader) {
				corrupt(f)
				f.readsAll(r, w.want, 1)
			})
			f := newFixture(t)
			corrupt(f)
			_, _, err := f.source.At(t.Context(), f.places[victim], nil)
			if !errors.Is(err, w.want) || len(f.awaited) != 1 {
				t.Errorf("At: %v after %d waits, want %v", err, len(f.awaited), w.want)
			}
		})
	})
}

func TestHeaderNeedsNoIntactBody(t *testing.T) {
	each(t, func(t *testing.T, f *fixture, r *record.Reader) {
		f.flip(storetest.InBody)
		if v, err := r.Header(t.Context(), victim); err != nil || v.QueueOffset() != victim {
			t.Errorf("with a corrupt body: %v", err)
		}
		f.flip(storetest.InMagic)
		_, err := r.Header(t.Context(), victim)
		if !record.IsAbsent(err) || record.HasLeft(err) || r.IsInUnreadableFile(err) {
			t.Errorf("with a corrupt head: %v", err)
		}
	})
}

func TestMessageOutsideOfItsQueueHasLeft(t *testing.T) {
	each(t, func(t *testing.T, f *fixture, r *record.Reader) {
		if _, err := r.Read(t.Context(), int64(len(f.places))); !record.HasLeft(err) {
			t.Errorf("after the last message: %v", err)
		}
		f.Delete(t, 0)
		storetest.Must(t, f.Dispatcher.AwaitVisible(t.Context()))
		if _, err := r.Read(t.Context(), victim); !errors.Is(err, commitlog.ErrGone) || len(f.awaited) > 0 {
			t.Errorf("after a deletion: %v, with %d waits", err, len(f.awaited))
		}
	})
}

func TestBlankIsNotAwaited(t *testing.T) {
	f := newFixture(t)
	blank := 3 * f.places[1]
	_, b, err := f.source.At(t.Context(), blank, nil)
	if err == nil || !f.source.IsBlank(blank, b) || len(f.awaited) > 0 {
		t.Errorf("error %v after %d waits", err, len(f.awaited))
	}
}
