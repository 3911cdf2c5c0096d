package replication_test

import (
	"context"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// A new slave takes the segment size of its master. If it already has another one, or was opened with another
// one, it reports that and copies nothing.
func TestSegmentSizeIsTheMasters(t *testing.T) {
	master := start(t, t.TempDir(), masterOptions(replication.Options{}))
	awaitReady(t, master)
	master.fill(0, 300)

	follow := func(dir string, size int64) (*warmlog.Store, *replication.Node) {
		store, err := warmlog.Open(dir, warmlog.Options{SegmentSize: size, Role: getmessage.Slave})
		must(t, err)
		t.Cleanup(func() { store.Close() })
		node, err := replication.Start(store, slaveOf(master, "slave"))
		must(t, err)
		t.Cleanup(func() { node.Close() })
		return store, node
	}
	store, node := follow(t.TempDir(), 0)
	storetest.AwaitEnds(t, store, "the log of the master", func(e commitlog.Ends) bool {
		return e.Written >= parts.Of(master.store).Ends().Written
	})
	must(t, node.Close())
	if store.SegmentSize() != segmentSize || len(store.Segments()) < 2 || store.Segments()[0].Size != segmentSize {
		t.Errorf("segments of %d bytes: %+v", store.SegmentSize(), store.Segments())
	}

	refused := func(dir string, size int64, reason string) {
		t.Helper()
		store, node := follow(dir, size)
		had := parts.Of(store).Ends().Written
		waitfor.Text(t, "the state", reason, func() string { return node.Status().State })
		if now := parts.Of(store).Ends().Written; now != had {
			t.Errorf("the log had %d bytes, and now has %d", had, now)
		}
		must(t, node.Close())
	}
	refused(t.TempDir(), 2*segmentSize, "segments of 65536 bytes, opened with 131072")

	dir := t.TempDir()
	other, err := warmlog.Open(dir, warmlog.Options{SegmentSize: 2 * segmentSize})
	must(t, err)
	_, err = other.Append(context.Background(), storetest.Message("orders", 0, 0, 100))
	must(t, err)
	must(t, other.Close())
	refused(dir, 0, "its segments have 131072 bytes, this node's 65536")
}
