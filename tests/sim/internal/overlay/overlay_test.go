//go:build linux

package overlay

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestOtherGoIsNamed(t *testing.T) {
	changed := t.TempDir()
	first := filepath.Join(changed, edits[0].file)
	if err := errors.Join(os.MkdirAll(filepath.Dir(first), 0o700), os.WriteFile(first, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ version, src, want string }{
		{"go1.99.1", changed, "go1.99.1"},
		{fitsGo + "0", changed, fitsGo + "0"},
		{fitsGo + ".99", changed, edits[0].file + " of " + fitsGo + ".99 has 0 times"},
		{fitsGo, t.TempDir(), edits[0].file},
	} {
		_, err := editLibrary(c.version, c.src)
		if !errors.Is(err, ErrOtherGo) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want ErrOtherGo with %q", c.version, err, c.want)
		}
	}
}
