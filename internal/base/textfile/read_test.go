package textfile_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/base/textfile"
)

func TestReadStopsAtItsLimit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, make([]byte, 1024), 0o600); err != nil {
		t.Fatal(err)
	}
	if data, err := textfile.Read(path, 1024); len(data) != 1024 || err != nil {
		t.Errorf("a file at the limit gives %d bytes, %v", len(data), err)
	}
	for _, large := range []string{path, "/dev/zero"} {
		if _, err := textfile.Read(large, 1023); err == nil || !strings.Contains(err.Error(), large) {
			t.Errorf("%s gives %v", large, err)
		}
	}
}
