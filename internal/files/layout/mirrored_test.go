package layout

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var errMirrorTest = errors.New("the test's value cannot be read")

// reopenMirrored returns the value at a path, and the open files.
func reopenMirrored(t *testing.T, path string) (*Mirrored[string], string, error) {
	t.Helper()
	m, err := OpenMirrored[string](path, errMirrorTest)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	value, err := m.Read()
	if err != nil {
		return m, "", err
	}
	return m, *value, nil
}

func spoilMirror(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
}

// A torn write spoils the file that is written first. The other one must then have the last value on disk, so it must
// be the one that was synced, or that Read has chosen.
func TestMirroredValueSurvivesEachTornWrite(t *testing.T) {
	path := filepath.Join(t.TempDir(), "value")
	m, _, err := reopenMirrored(t, path)
	if !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("new files: %v", err)
	}
	for _, value := range []string{"first", strings.Repeat("long", mirrorSize), "short", "last"} {
		synced := m.copies[0].Path
		if err := m.Write(&value); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if m.copies[0].Path == synced {
				t.Fatalf("the next write would overwrite the only synced copy of %.10q", value)
			}
			spoilMirror(t, m.copies[0].Path, `{"version":1,"copy":{"serial":99,"value":"torn`)
			var got string
			if m, got, err = reopenMirrored(t, path); err != nil || got != value {
				t.Fatalf("the value is %.10q, want %.10q: %v", got, value, err)
			}
		}
	}
}

func TestMirroredValueReportsCorruptionAndLaterVersions(t *testing.T) {
	path := filepath.Join(t.TempDir(), "value")
	spoilMirror(t, path+".0", "garbage")
	_, _, err := reopenMirrored(t, path)
	if !errors.Is(err, errMirrorTest) || !strings.Contains(err.Error(), "value.0") {
		t.Errorf("a corrupt file: %v", err)
	}
	spoilMirror(t, path+".1", `{"version":2}`)
	if _, _, err := reopenMirrored(t, path); !errors.Is(err, ErrUnsupported) {
		t.Errorf("a later version: %v", err)
	}
}
