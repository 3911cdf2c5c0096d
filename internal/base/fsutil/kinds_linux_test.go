package fsutil

import (
	"errors"
	"slices"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

func TestUsageCountsFragments(t *testing.T) {
	virtiofs := unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096, Blocks: 100, Bfree: 30, Bavail: 20}
	if got, want := usageOf(0, &virtiofs), (Usage{Used: 70 * 4096, All: 90 * 4096}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestFileSystemWithoutASizeIsNotFull(t *testing.T) {
	if free := usageOf(0, &unix.Statfs_t{Bsize: 4096, Frsize: 4096}).Free(); free != Unlimited {
		t.Errorf("%d bytes are free", free)
	}
}

// The sync of a device without storage fails, which shows whether each file was synced.
func TestSyncOfManyFilesAvoidsSyncfsOnOldKernels(t *testing.T) {
	for release, each := range map[string]bool{
		"": true, "4.19.0-26-amd64": true, "5.7.19": true, "5.8.0": false, "5.15.0-91-generic": false, "6.1": false,
	} {
		err := syncOn(release, slices.Repeat([]string{"/dev/null"}, maxSingle+1), nil)
		if errors.Is(err, syscall.EINVAL) != each {
			t.Errorf("release %q: %v", release, err)
		}
	}
}
