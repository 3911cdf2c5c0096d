package snapshot

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog/internal/files/mapfile"
)

// growing appends to a file at its first read.
type growing struct {
	*os.File
	grow func()
}

func (g *growing) ReadAt(b []byte, off int64) (int, error) {
	if g.grow != nil {
		g.grow()
		g.grow = nil
	}
	return g.File.ReadAt(b, off)
}

// The beginning of an index file can refer to entries that were appended after its copy began.
func TestCopyIncludesWhatWasAppendedBeforeItsLastPiece(t *testing.T) {
	const size, written = 4 * piece, piece + 5000
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	create := func() *os.File {
		f, err := os.Create(filepath.Join(t.TempDir(), "file"))
		must(err)
		t.Cleanup(func() { _ = f.Close() })
		must(f.Truncate(size))
		return f
	}
	from, to := create(), create()
	fill := func(at int64, n int) {
		_, err := from.WriteAt(bytes.Repeat([]byte("w"), n), at)
		must(err)
	}
	fill(0, written)
	c := copier{Source: Source{Files: mapfile.NewCache(0)}, ctx: t.Context()}
	reader := &growing{from, func() { fill(written, 100_000) }}
	must(c.copyData(to, coldFile{reader, from}, size, false))

	want, err := io.ReadAll(io.NewSectionReader(from, 0, size))
	must(err)
	got, err := io.ReadAll(to)
	must(err)
	if !bytes.Equal(got, want) {
		t.Errorf("the copy has %d bytes of %d", bytes.Count(got, []byte("w")), bytes.Count(want, []byte("w")))
	}
}
