package disktest

import (
	"testing"

	"golang.org/x/sys/unix"
)

// Sync writes the dirty pages of all file systems, because macOS has no call for one of them.
func Sync(t testing.TB, _ string) {
	t.Helper()
	must(t, unix.Sync())
}
