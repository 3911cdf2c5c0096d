package aio

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/warmlog/warmlog/pagecache"
)

func TestOnlyCompleteReadsAreDone(t *testing.T) {
	const page = pagecache.DirectAlign
	content := make([]byte, 64*page)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECT, 0)
	if err != nil || !Available() {
		t.Skip("needs direct and asynchronous I/O: ", err)
	}
	defer f.Close()

	const empty, beyond, refused = 3, 7, MaxReads - 1
	reads := make([]Read, MaxReads)
	for i := range reads {
		reads[i] = Read{Offset: int64(60-3*i) * page, Bytes: pagecache.Aligned(2 * page)}
	}
	reads[empty].Bytes = nil
	reads[beyond].Offset = 63 * page
	reads[refused].Offset = -page
	ReadAll(f, reads, false)
	for i, r := range reads {
		if want := i != empty && i != beyond && i != refused; r.Done != want {
			t.Errorf("read %d: done is %v", i, r.Done)
		} else if r.Done && !bytes.HasPrefix(content[r.Offset:], r.Bytes) {
			t.Errorf("read %d has other bytes", i)
		}
	}
}
