package layout

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// A torn write leaves the state before it.
func TestStateSurvivesATornWrite(t *testing.T) {
	path := filepath.Join(t.TempDir(), "warmlog", "state")
	f, known, err := OpenState(path)
	if err != nil || known {
		t.Fatal(known, err)
	}
	var want State
	for n := range int64(9) {
		before := want
		want = State{Durable: 100 + n, Dispatched: 50 + n, Indexed: n, Truncating: n%3 == 0, TruncateTo: n, SyncFailed: n%4 == 1, Mode: Mode(n % 2), Checkpoint: uint64(n)}
		if err := f.Update(func(s *State) { *s = want }); err != nil {
			t.Fatal(err)
		}
		whole, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := ReadState(path); err != nil || got != want {
			t.Fatalf("%+v, %v, want %+v", got, err, want)
		}
		if n == 0 {
			continue
		}
		at := int64(n+1) % 2 * sector // the slot that was just written
		for _, i := range []int64{0, 9, 17, 25, 33, 41, 49, 56, 57, 70} {
			torn := append([]byte(nil), whole...)
			torn[at+i] ^= 4
			if err := os.WriteFile(path, torn, 0o644); err != nil {
				t.Fatal(err)
			}
			if got, err := ReadState(path); err != nil || got != before {
				t.Fatalf("byte %d: %+v, %v, want %+v", i, got, err, before)
			}
		}
		if err := os.WriteFile(path, whole, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	f, known, err = OpenState(path)
	if err != nil || !known || f.Last() != want {
		t.Fatalf("opened again: %+v, %v, %v", f, known, err)
	}
	f.Close()
	if err := os.WriteFile(path, make([]byte, 1024), 0o644); err != nil {
		t.Fatal(err)
	}
	f, known, err = OpenState(path)
	if !errors.Is(err, ErrState) || known {
		t.Fatal(known, err)
	}
	if err := f.Update(func(s *State) { *s = want }); err != nil {
		t.Fatal(err)
	}
	f.Close()
	if got, err := ReadState(path); err != nil || got != want {
		t.Fatal(got, err)
	}
}

// State and watermark can be written on a full disk, even if the blocks of the file system are as small as one sector.
func TestStateNeedsNoSpaceOnceItIsThere(t *testing.T) {
	path := filepath.Join(t.TempDir(), "warmlog", "state")
	f, _, err := OpenState(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	change := func(n int64) error { return f.Update(func(s *State) { s.Durable = n }) }
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(change(1))
	first, err := os.Stat(path)
	must(err)
	must(errors.Join(f.SetWatermark(1), change(2), change(3)))
	if st, err := os.Stat(path); err != nil || st.Size() != first.Size() {
		t.Errorf("it grew from %d bytes to %d: %v", first.Size(), st.Size(), err)
	}
}

// Format 3 itself means that a store is archived. Format 4 needs a flag for that, in each slot.
func TestFormatOfTablesKeepsWhetherAStoreIsArchived(t *testing.T) {
	archive, addTable := (*StateFile).SetArchived, (*StateFile).SetHasTables
	for name, steps := range map[string][]func(*StateFile) error{
		"no archive": {addTable}, "archive first": {archive, addTable}, "table first": {addTable, archive},
	} {
		path := filepath.Join(t.TempDir(), "warmlog", "state")
		for _, step := range steps {
			f, _, err := OpenState(path)
			if err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(step(f), f.Close()); err != nil {
				t.Fatal(err)
			}
		}
		whole, err := os.ReadFile(path)
		if err != nil || bytes.Count(whole, []byte("warmlog4")) != 2 {
			t.Fatalf("%s: a slot lacks format 4: %v", name, err)
		}
		want := State{HasTables: true, Archived: len(steps) == 2}
		for slot := range 2 {
			corrupt := bytes.Clone(whole)
			corrupt[slot*sector+17] ^= 4
			if err := os.WriteFile(path, corrupt, 0o644); err != nil {
				t.Fatal(err)
			}
			if got, err := ReadState(path); err != nil || got != want {
				t.Errorf("%s, without slot %d: %+v, %v, want %+v", name, slot, got, err, want)
			}
		}
	}
}
