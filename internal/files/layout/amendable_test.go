package layout_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/files/kinds"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

var errText = kinds.New("bad-text", "the text cannot be read")

func amendableAt(path string) *layout.Amendable[string] {
	return &layout.Amendable[string]{Sealed: layout.Sealed{Path: path, Name: "text", Kind: errText}}
}

// amended returns a file with a large value and two amendments, those three, and its content after each of them.
func amended(t testing.TB) (f *layout.Amendable[string], values []string, contents [][]byte) {
	f = amendableAt(filepath.Join(t.TempDir(), "file"))
	values = []string{strings.Repeat("x", 17<<10), `one","amendments":"`, "two"}
	for i, v := range values {
		if i == 0 {
			storetest.Must(t, f.Write(v))
		} else if _, isDone := f.Amend(v); !isDone {
			t.Fatalf("no room for %q", v)
		}
		b, err := os.ReadFile(f.Path)
		storetest.Must(t, err)
		contents = append(contents, b)
	}
	return f, values, contents
}

func readContent(t testing.TB, path string, content []byte) ([]string, error) {
	storetest.Must(t, os.WriteFile(path, content, 0o644))
	return amendableAt(path).Read()
}

func TestTornAmendmentIsIgnored(t *testing.T) {
	f, values, contents := amended(t)
	before, after := contents[1], contents[2]
	for at := bytes.IndexByte(before, '.') + 1; at < bytes.IndexByte(after, '.'); at++ {
		for _, torn := range [][]byte{slices.Concat(after[:at], before[at:]), slices.Concat(before[:at], after[at:])} {
			if got, err := readContent(t, f.Path, torn); err != nil || !slices.Equal(got, values[:2]) {
				t.Fatalf("torn at %d: %d values, %v", at, len(got), err)
			}
			var newer *layout.NewerError
			if err := layout.CheckJSONVersion(f.Path, torn, 1); !errors.As(err, &newer) {
				t.Fatalf("torn at %d: an earlier release reports %v", at, err)
			}
		}
	}
}

func TestCorruptAmendmentIsNotTakenForTorn(t *testing.T) {
	f, _, contents := amended(t)
	whole := contents[2]
	first, second := bytes.IndexByte(contents[0], '.'), bytes.IndexByte(contents[1], '.')
	for at := first; at < bytes.IndexByte(whole, '.'); at++ {
		for bit := range 8 {
			storetest.Flip(t, f.Path, int64(at), bit)
			want := first
			if at >= second {
				want = second
			}
			var corruption *message.CorruptionError
			_, err := amendableAt(f.Path).Read()
			if !errors.As(err, &corruption) || corruption.File != f.Path || corruption.Offset != int64(want) {
				t.Fatalf("bit %d at %d: %v, want corruption at %d", bit, at, err, want)
			}
			storetest.Flip(t, f.Path, int64(at), bit)
		}
	}
	for _, size := range []int{first, second, len(whole) - 1} {
		if _, err := readContent(t, f.Path, whole[:size]); !errors.Is(err, errText) {
			t.Errorf("cut to %d bytes: %v", size, err)
		}
	}
	storetest.Must(t, os.Truncate(f.Path, 1<<40))
	if _, err := f.Read(); !errors.Is(err, errText) {
		t.Errorf("a huge file: %v", err)
	}
}

func TestReaderFollowsAmendmentsUntilTheFileIsReplaced(t *testing.T) {
	f, values, _ := amended(t)
	reader := amendableAt(f.Path)
	_, err := reader.Read()
	storetest.Must(t, err)
	amendments := 0
	for _, isDone := f.Amend("more"); isDone; _, isDone = f.Amend("more") {
		amendments++
		if got, ok := reader.ReadNew(); !ok || !slices.Equal(got, []string{"more"}) {
			t.Fatalf("amendment %d: %q, %v", amendments, got, ok)
		}
	}
	b, err := os.ReadFile(f.Path)
	storetest.Must(t, err)
	if got, err := reader.Read(); err != nil || len(got) != len(values)+amendments || !json.Valid(b) {
		t.Errorf("the full file has %d values after %d amendments: %v", len(got), amendments, err)
	}
	const small = "without room"
	for _, v := range []string{values[0], small} {
		storetest.Must(t, f.Write(v))
		if _, ok := reader.ReadNew(); ok {
			t.Errorf("%d bytes: the reader misses the replacement", len(v))
		}
		_, err := reader.Read()
		if got, ok := reader.ReadNew(); err != nil || !ok || len(got) > 0 {
			t.Errorf("%d bytes: %q, %v, %v", len(v), got, ok, err)
		}
	}
	var sealed string
	if err := f.Sealed.Read(&sealed); err != nil || sealed != small || f.HasRoom() {
		t.Errorf("without room the file is not of version 1: %v", err)
	}
}

// FuzzAmendable overwrites and cuts a file with amendments. Read must return values that were written, in their order.
func FuzzAmendable(f *testing.F) {
	file, values, contents := amended(f)
	whole := contents[2]
	for _, at := range []int{11, bytes.IndexByte(contents[0], '.'), bytes.IndexByte(whole, '.')} {
		for _, patch := range []string{"", "1", "|", ".", "00|", `"}`} {
			f.Add(uint16(at), []byte(patch), false)
			f.Add(uint16(at), []byte(patch), true)
		}
	}
	f.Fuzz(func(t *testing.T, at uint16, patch []byte, cut bool) {
		from := int(at) % len(whole)
		content := slices.Concat(whole[:from], patch)
		if !cut && len(content) < len(whole) {
			content = append(content, whole[len(content):]...)
		}
		got, err := readContent(t, file.Path, content)
		if errors.Is(err, errText) || errors.Is(err, layout.ErrUnsupported) {
			return
		}
		if err != nil || len(got) == 0 || len(got) > len(values) || !slices.Equal(got, values[:len(got)]) {
			t.Fatalf("%d values: %v", len(got), err)
		}
	})
}
