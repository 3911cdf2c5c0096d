package mapfile

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/pagecache"
)

// A file that was first read while direct reads could not be tested gets them later.
func TestOpenFileGetsDirectReadsAfterARetest(t *testing.T) {
	dir := t.TempDir()
	if err := pagecache.NewProber(dir).Direct(); err != nil {
		t.Skip("needs a file system with direct reads:", err)
	}
	p := pagecache.NewProber(dir)
	c := NewCache(0)
	c.SetProber(func() *pagecache.Prober { return p })
	slot := c.Slot(write(t, "f", make([]byte, regionSize)), regionSize, ReadOnly)
	defer slot.Close()
	f, err := slot.Acquire()
	if err != nil {
		t.Fatal(err)
	}
	defer f.Release()

	if err := errors.Join(c.DirectFallback(), os.Remove(dir)); err != nil {
		t.Fatal(err)
	}
	if BatchAlignment(f) != 0 || !errors.Is(c.DirectFallback(), fs.ErrNotExist) {
		t.Fatalf("without a directory for the test: %v", p)
	}
	changes := make(chan error, 10)
	ctx, stop := context.WithCancel(t.Context())
	var loops sync.WaitGroup
	defer loops.Wait()
	defer stop()
	loops.Go(func() { c.Watch(ctx, func() {}) })
	loops.Go(func() { c.RetestDirect(ctx, func(cause error) { changes <- cause }) })
	if cause := waitfor.Receive(t, "the fallback", changes); !errors.Is(cause, fs.ErrNotExist) {
		t.Errorf("the cause is %v", cause)
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(waitfor.Receive(t, "the end of the fallback", changes), c.DirectFallback()); err != nil {
		t.Error(err)
	}
	waitfor.True(t, "direct reads of the file", func() bool { return BatchAlignment(f) > 0 })
}
