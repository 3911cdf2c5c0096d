package iosched

import (
	"context"
	"errors"
	"os"

	"github.com/warmlog/warmlog/internal/base/fsutil"
)

var errLate = errors.New("no more time for turns")

// WriteBack writes the dirty pages of files in turns, which leaves little to the sync that the caller makes next. It
// leaves the rest to that sync once isLate returns true, ctx ends, or no sync of the log could be delayed.
//
// An error is that of a failed write. The caller treats it as a failed sync: the kernel does not report it again.
func (d *Disk) WriteBack(ctx context.Context, paths []string, isLate func() bool) error {
	for _, path := range paths {
		if !d.hasWriter() {
			return nil
		}
		err := d.writeBack(ctx, path, isLate)
		if errors.Is(err, errLate) || errors.Is(err, ctx.Err()) && err != nil {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *Disk) writeBack(ctx context.Context, path string, isLate func() bool) error {
	f, err := os.Open(path)
	if err != nil {
		return nil // the sync meets the error again
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return nil
	}
	return d.transfer(ctx, Writes, fsutil.DataEnd(f, info.Size()), true, func(from, to int64) error {
		if isLate() {
			return errLate
		}
		return fsutil.WriteOut(f, from, to-from)
	})
}
