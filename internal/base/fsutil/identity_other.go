//go:build unix && !linux

package fsutil

import (
	"fmt"
	"os"
	"syscall"
)

func Identify(path string) (file, mount string) {
	info, err := os.Stat(path)
	if err != nil {
		return "", ""
	}
	if s, ok := info.Sys().(*syscall.Stat_t); ok {
		file = fmt.Sprint(s.Ino)
	}
	return file, ""
}
