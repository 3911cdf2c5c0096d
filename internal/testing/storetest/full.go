package storetest

import (
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/reserve"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/disktest"
)

// FillDisk is [disktest.Fill] for the disk of a running store, which cannot spend its reserve meanwhile. A checkpoint
// in the background would otherwise free space in the middle of the filling, and lose it: no reserve holds against a
// concurrent writer.
func FillDisk(t testing.TB, s *warmlog.Store, disk string) (filler string) {
	t.Helper()
	Must(t, parts.Of(s).Reserve.SpendOnAppend(reserve.All, func() error { // for its lock: it frees nothing
		filler = disktest.Fill(t, disk)
		return nil
	}))
	return filler
}
