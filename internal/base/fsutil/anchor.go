package fsutil

import (
	"os"
	"path/filepath"
	"syscall"
)

// Anchor returns a path that leads to the same place after a change of the working directory. It keeps the symbolic
// links in the path. The path stays relative if the process cannot reach its working directory from the root.
func Anchor(path string) string {
	if path == "" || filepath.IsAbs(path) {
		return path
	}
	// os.Getwd may return a path with symbolic links, in which ".." would lead elsewhere.
	dir, err := syscall.Getwd()
	if err == nil {
		_, err = os.Stat(dir)
	}
	if err != nil {
		return path
	}
	return filepath.Join(dir, path)
}
