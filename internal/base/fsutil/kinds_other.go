//go:build unix && !linux

package fsutil

import (
	"os"

	"golang.org/x/sys/unix"
)

func blockSize(fs *unix.Statfs_t) int64          { return int64(fs.Bsize) }
func NeedsWorkingSpace(string) bool              { return true } // APFS copies on write
func inodesAreBlocks(*unix.Statfs_t) bool        { return true } // on APFS
func isCephFUSE(*unix.Statfs_t) bool             { return false }
func FreesAtOnce(path string) bool               { return isSteady(path) }
func MayStoreMapped(string) bool                 { return false } // only msync is sure to cover the stores
func SettleUsage(string) error                   { return nil }
func OverwriteInPlace(*os.File)                  {}
func CreateScratch(dir string) (*os.File, error) { return createAndUnlink(dir) }
