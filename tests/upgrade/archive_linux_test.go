package upgrade_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// Only a node in that set can be elected.
func TestNodeOfRelease05LeavesTheInSyncSetBeforeTheArchiveBegins(t *testing.T) {
	t.Parallel()
	release05.tool(t)
	etcd, bucket := etcdtest.Start(t), t.TempDir()
	lease := "--lease=etcd://" + etcd.Address
	old, b, c := newMember(t, 1), newMember(t, 2), newMember(t, 3)
	old.start(release05, lease, "--init")
	b.start(today, lease, "--archive", bucket)
	c.start(today, lease, "--archive", bucket)
	old.client().retry(send("Orders", 0, "order", nil))
	waitfor.State(t, "the in-sync set", func() (string, bool) {
		state, err := today.cluster(t, etcd)
		return fmt.Sprint(state, err), len(state.InSync) == 3
	})

	old.stop()
	waitfor.True(t, "the archive", func() bool {
		heads, _ := filepath.Glob(filepath.Join(bucket, "heads", "*"))
		return len(heads) > 0
	})
	hasLeft := func() {
		t.Helper()
		if state, err := today.cluster(t, etcd); err != nil || len(state.InSync) > 2 {
			t.Fatalf("the cluster is %+v: %v", state, err)
		}
	}
	hasLeft()
	old.start(release05, lease)
	waitfor.True(t, "the refusal", func() bool { return strings.Contains(old.log.String(), "upgrade the older node") })
	hasLeft()
}
