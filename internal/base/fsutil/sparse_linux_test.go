package fsutil

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

func TestSparseReadsEqualPlainOnesAndSkipHoles(t *testing.T) {
	const block, size = 64 << 10, 9*(64<<10) + 100
	f, err := os.Create(filepath.Join(t.TempDir(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := f.Truncate(size); err != nil {
		t.Fatal(err)
	}
	if DataFrom(f, 0) == 0 {
		t.Skip("needs a file system that reports holes")
	}
	var sparse Sparse
	written := map[int64]bool{}
	read := func(b []byte, off int64) (int, error) {
		for i := off / block; i*block < off+int64(len(b)); i++ {
			if !written[i] {
				t.Errorf("%d bytes at %d include a hole", len(b), off)
			}
		}
		return f.ReadAt(b, off)
	}
	for _, i := range []int64{2, 5, 3, 0, 9} { // the file changes between the reads
		written[i] = true
		if _, err := f.WriteAt(bytes.Repeat([]byte{byte(i + 1)}, int(min(block, size-i*block))), i*block); err != nil {
			t.Fatal(err)
		}
		for range 100 {
			off, want := rand.Int64N(size+block), make([]byte, rand.IntN(size))
			got := bytes.Repeat([]byte{0xFF}, len(want))
			wantN, wantErr := f.ReadAt(want, off)
			n, err := sparse.ReadAt(f, got, off, read)
			if !bytes.Equal(got[:n], want[:wantN]) || !errors.Is(err, wantErr) {
				t.Fatalf("%d bytes at %d: %d, %v, want %d, %v", len(want), off, n, err, wantN, wantErr)
			}
		}
	}
}
