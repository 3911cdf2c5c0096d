package statelog_test

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/store/segments"
	"github.com/warmlog/warmlog/internal/store/statelog"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/allocs"
	"github.com/warmlog/warmlog/internal/testing/enginetest"
	"github.com/warmlog/warmlog/message"
)

const queue = work.SettingsQueue

var (
	must    = enginetest.Must
	errBusy = errors.New("busy")
)

// text is a state that joins the bodies of its records, so that it shows their order. It has no snapshot.
type text struct {
	value  string
	isBusy bool
	saved  statelog.Mark
}

func (s *text) Restore(context.Context) int64 {
	s.value = ""
	return 0
}

func (s *text) Apply(v *message.View) error {
	switch body := string(v.Body()); {
	case s.isBusy:
		return errBusy
	case body == "?":
		return statelog.ErrMalformed
	default:
		s.value += body
		return nil
	}
}

func (s *text) Snapshot(at statelog.Mark) func(context.Context) error {
	return func(context.Context) error {
		s.saved = at
		return nil
	}
}

// fixture is a store with one state.
type fixture struct {
	*enginetest.Parts
	t      *testing.T
	states *statelog.Log
	reader statelog.Reader
	text
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{Parts: enginetest.NewParts(t), t: t}
	f.states = f.States()
	f.reader.Follow(f.states, queue, &f.text, "skipped")
	return f
}

// add appends a record for each letter, and returns them.
func (f *fixture) add(letters string) (all []commitlog.Record) {
	for _, letter := range []byte(letters) {
		m := &message.Message{Topic: work.JournalTopic, QueueID: queue, Body: []byte{letter}}
		all = append(all, f.AppendOwn(f.t, m, nil))
	}
	f.Dispatcher.Drain()
	return all
}

func (f *fixture) has(want string) {
	f.t.Helper()
	if must(f.t, f.reader.CatchUp(f.t.Context())); f.value != want || !f.reader.IsCurrent() {
		f.t.Fatalf("the state is %q, want %q; current: %v", f.value, want, f.reader.IsCurrent())
	}
}

// truncate removes the log from a record on. Its bytes stay in the file.
func (f *fixture) truncate(from commitlog.Record) {
	_, err := f.Dispatcher.Truncate(f.t.Context(), from.Offset, segments.LastRecord{}, func() error { return nil })
	must(f.t, err)
}

func TestEachRecordIsAppliedOnceAndInOrder(t *testing.T) {
	f := newFixture(t)
	f.has("")
	f.add("a?b")
	f.has("ab")
	f.add("cd")
	f.isBusy = true
	if err := f.reader.CatchUp(t.Context()); !errors.Is(err, errBusy) {
		t.Errorf("CatchUp returns %v", err)
	}
	f.isBusy = false
	f.has("abcd")
	if allocations := allocs.PerCall(t, func() { _ = f.reader.CatchUp(t.Context()) }).Objects; allocations > 0 {
		t.Errorf("%v allocations without a new record", allocations)
	}
}

func TestHiddenRecordsAreAppliedOnlyOnRequest(t *testing.T) {
	f := newFixture(t)
	confirmed := f.add("a")[0]
	f.Appender.SetLimit(confirmed.End())
	hidden := f.add("bc")
	f.has("a")
	must(t, errors.Join(f.reader.CatchUpWritten(t.Context()), f.states.Save(t.Context())))
	if f.value != "abc" || f.saved.End != confirmed.End() {
		t.Errorf("the state is %q, and its snapshot claims the log up to %d", f.value, f.saved.End)
	}
	f.truncate(hidden[0])
	f.has("a")
}

func TestTruncationRestoresTheState(t *testing.T) {
	f := newFixture(t)
	records := f.add("abc")
	f.has("abc")
	f.truncate(records[1])
	f.has("a")
}

func TestRepairedRecordIsAppliedAtItsPlace(t *testing.T) {
	f := newFixture(t)
	records := f.add("a#c")
	corrupt := records[1]
	body := corrupt.Offset + int64(bytes.LastIndexByte(corrupt.Data, '#'))
	f.Overwrite(t, body, []byte("!"))
	f.has("ac")
	if must(t, f.states.Save(t.Context())); f.saved.End != records[0].End() {
		t.Errorf("the snapshot claims the log up to %d, beyond the corrupt record at %d", f.saved.End, corrupt.Offset)
	}

	f.Overwrite(t, body, []byte("#"))
	f.states.Repaired(corrupt.Offset, corrupt.End())
	f.has("a#c")
	must(t, f.states.Save(t.Context()))
	if f.saved.End != records[2].End() || !f.reader.Has(t.Context(), f.saved.Last) {
		t.Errorf("after the repair, the snapshot has the mark %+v", f.saved)
	}
}
