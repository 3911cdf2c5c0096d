package workqueue_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// Replication hands the lease over if a store is not writable, and must not hand it back at once.
func TestSpaceForAcceptedWorkMakesStoreUnwritable(t *testing.T) {
	disk := disktest.New(t, 8)
	const ballastBytes = 4 << 20
	ballast := filepath.Join(disk, "ballast")
	must(t, os.WriteFile(ballast, make([]byte, ballastBytes), 0o600))
	small := filepath.Join(disk, "small")
	must(t, os.WriteFile(small, make([]byte, 32<<10), 0o600))
	n := startIn(t, filepath.Join(disk, "store"), smallFiles, workqueue.Options{})
	replica, ledger := parts.Of(n.store), parts.Of(n.store).Work
	must(t, replica.Writable())
	n.produce("jobs")
	is(t, replica.Writable(), warmlog.ErrNoSpace)

	must(t, n.store.SetRole(ctx, getmessage.Slave))
	must(t, os.Remove(small)) // as a checkpoint or the file system frees a few blocks
	must(t, ledger.Refresh(ctx))
	is(t, replica.Writable(), warmlog.ErrNoSpace)
	must(t, os.Remove(ballast))
	waitfor.Success(t, "a writable store", func() error { return errors.Join(ledger.Refresh(ctx), replica.Writable()) })
}
