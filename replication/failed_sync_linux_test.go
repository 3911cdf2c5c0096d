package replication_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// The slave confirms the messages, and the log of the master fails during their sync.
func TestConfirmationDoesNotHideAFailedSync(t *testing.T) {
	bubble(t, func(t *testing.T) {
		master := startGroup(t, groupOptions{size: 2, acks: 1}).members[0]
		resume := master.stallSyncs()
		results := make(chan callback, 2)
		master.appendAsync(10, warmlog.Flushed, results)
		go func() {
			at, err := storetest.PutOne(t.Context(), master.store, warmlog.Flushed, anyMessage())
			results <- callback{outcome: outcome{at, err}}
		}()
		time.Sleep(moment)
		wantShown(master.node.Status().Written, master)

		// The next append faults on the mapping of the segment.
		must(t, os.Truncate(filepath.Join(layout.Store(master.dir).CommitLog(), "00000000000000000000"), 0))
		if err := master.send(10); !errors.Is(err, warmlog.ErrFailed) {
			t.Fatalf("an append to a segment without pages: %v", err)
		}
		resume()
		for range cap(results) {
			if got := waitfor.Receive(t, "the end of an append", results); !errors.Is(got.err, warmlog.ErrFailed) {
				t.Errorf("%+v, %v", got.at, got.err)
			}
		}
	})
}
