package textfile

import (
	"fmt"
	"io"
	"os"
)

// MaxPEM limits a file with keys or certificates. All public authorities together take less than 1 MiB.
const MaxPEM = 4 << 20 // bytes

// Read returns the bytes of a file that an option names, or an error if it has more than limit. A mistyped option can
// name a disk image or /dev/zero, which os.ReadFile would read until the memory ends. The file may also be a pipe.
func Read(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // it was only read
	data, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err != nil {
		return nil, err
	}
	if int64(len(data)) > limit {
		return nil, fmt.Errorf("%s has more than %d KiB: check that it is the right file", path, limit>>10)
	}
	return data, nil
}
