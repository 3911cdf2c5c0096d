package kv_test

import (
	"errors"
	"fmt"
	"maps"
	"testing"

	"go.uber.org/goleak"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/tempdir"
	"github.com/warmlog/warmlog/kv"
	"github.com/warmlog/warmlog/message"
)

func TestMain(m *testing.M) {
	tempdir.InMemory()
	tempdir.HalfFull()
	goleak.VerifyTestMain(m)
}

var must = storetest.Must

const (
	name    = "sessions"
	topic   = "rmq_sys_KV_" + name
	segment = 64 << 10
)

// fixture is a store with small segments, and a table of it. Retention runs only when the test asks for it.
type fixture struct {
	*kv.Table
	t       *testing.T
	store   *warmlog.Store
	dir     string
	options warmlog.Options
}

func newFixture(t *testing.T, o warmlog.Options) *fixture { return fixtureAt(t, t.TempDir(), o) }

func fixtureAt(t *testing.T, dir string, o warmlog.Options) *fixture {
	t.Helper()
	o.SegmentSize = segment
	f := &fixture{t: t, dir: dir, options: storetest.ManualRetention(o)}
	f.open()
	return f
}

func (f *fixture) open() {
	f.t.Helper()
	f.store = storetest.Create(f.t, f.dir, f.options)
	f.Table = open(f.t, f.store, name)
}

func (f *fixture) close() { must(f.t, f.store.Close()) }

func (f *fixture) reopen() {
	f.t.Helper()
	f.close()
	f.open()
}

func open(t testing.TB, s *warmlog.Store, name string) *kv.Table {
	t.Helper()
	table, err := kv.Open(s, name)
	must(t, err)
	return table
}

func (f *fixture) put(ms ...*message.Message) []warmlog.Appended {
	f.t.Helper()
	placed, err := f.store.Put(f.t.Context(), warmlog.PutOptions{}, ms...)
	must(f.t, err)
	return placed
}

func (f *fixture) set(key, value string) kv.Version {
	f.t.Helper()
	version, err := f.Set(f.t.Context(), key, []byte(value))
	must(f.t, err)
	return version
}

// setMany sets keys that are a prefix and a number to values of some bytes, and returns the entries.
func (f *fixture) setMany(prefix string, count, bytes int) state {
	f.t.Helper()
	all := state{}
	for i := range count {
		key, value := fmt.Sprintf("%s%05d", prefix, i), string(storetest.Body(prefix, 0, int64(i), bytes))
		all[key] = held{value, f.set(key, value)}
	}
	return all
}

// fill appends ordinary messages of some segments.
func (f *fixture) fill(segments int) {
	f.t.Helper()
	for range segments * 16 {
		f.put(&message.Message{Topic: "orders", Body: make([]byte, segment/16-200)})
	}
}

// retain applies the limits, and returns the number of deleted segments.
func (f *fixture) retain() int {
	f.t.Helper()
	deleted, err := f.store.Retain(f.t.Context())
	must(f.t, err)
	return len(deleted)
}

// held is an entry without its key.
type held struct {
	value   string
	version kv.Version
}

type state map[string]held

// has compares the table with its expected state, by List and by Get.
func (f *fixture) has(want state) {
	f.t.Helper()
	got := state{}
	for e, err := range f.List(f.t.Context(), kv.ListOptions{}) {
		must(f.t, err)
		got[e.Key] = held{string(e.Value), e.Version}
	}
	if !maps.Equal(got, want) {
		f.t.Fatalf("the table has %d keys instead of %d:\n%.600q\n%.600q", len(got), len(want), fmt.Sprint(got),
			fmt.Sprint(want))
	}
	for key, h := range want {
		f.reads(key, h)
	}
}

func (f *fixture) reads(key string, want held) {
	f.t.Helper()
	if e, err := f.Get(f.t.Context(), key); err != nil || (held{string(e.Value), e.Version}) != want {
		f.t.Fatalf("%q is %.100q with version %d, want %.100q with %d: %v", key, e.Value, e.Version, want.value,
			want.version, err)
	}
}

// fails checks that a read returns an error and no value.
func (f *fixture) fails(key string, want error) kv.Version {
	f.t.Helper()
	e, err := f.Get(f.t.Context(), key)
	if !errors.Is(err, want) || e.Value != nil {
		f.t.Fatalf("%q is %.100q with the error %v, want %v", key, e.Value, err, want)
	}
	return e.Version
}

func is(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("the error is %v, want %v", err, want)
	}
}

func conflicts(t *testing.T, err error, key string, expected, current kv.Version) {
	t.Helper()
	is(t, err, warmlog.ErrConflict)
	want := kv.ConflictError{Table: name, Key: key, Expected: expected, Current: current}
	if got, _ := errors.AsType[*kv.ConflictError](err); got == nil || *got != want {
		t.Fatalf("the conflict is %v, want %v", err, &want)
	}
}
