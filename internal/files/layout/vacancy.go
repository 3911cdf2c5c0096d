package layout

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"math"
	"os"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/framing"
)

// IsVacant reports whether a new segment may take a path: nothing is there, or a file that is empty or has only zeros.
func IsVacant(path string) (bool, error) {
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return true, nil
	} else if err != nil {
		return false, err
	}
	if !isRegular(path) {
		return false, nil
	}
	f, err := os.Open(path)
	if err != nil {
		return false, err
	}
	defer f.Close()
	const chunk = 64 << 10
	buf := make([]byte, chunk)
	for at := fsutil.DataFrom(f, 0); at < math.MaxInt64; at = fsutil.DataFrom(f, at+chunk) {
		n, err := Peek(f, buf, at) // pages that the kernel reads ahead would count as data
		switch {
		case bytes.Count(buf[:n], []byte{0}) < n:
			return false, nil
		case errors.Is(err, io.EOF):
			return true, nil
		case err != nil:
			return false, err
		}
	}
	return true, nil
}

// isRegular reports whether a path leads to a regular file. Opening another kind can block.
func isRegular(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// IsForeign reports whether a path with the name of the segment at a physical offset is no file, or a file that does
// not begin with a record of that offset. A file that cannot be read may be the segment.
func IsForeign(path string, base int64) bool {
	if !isRegular(path) {
		return true
	}
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	var head [framing.HeaderSize]byte
	if _, err := Peek(f, head[:], 0); err != nil && !errors.Is(err, io.EOF) {
		return false
	}
	return !framing.PlausibleHead(head[:], base)
}
