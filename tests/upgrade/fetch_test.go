package upgrade_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/node/router"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	embedded "github.com/warmlog/warmlog/node"
)

// A master cannot fetch from a slave of release 0.4. It reads its own log, and sends the consumers of expired
// messages there if they can move.
func TestMasterReadsWithoutASlaveOfRelease04(t *testing.T) {
	t.Parallel()
	const segment, count = 64 << 10, 600
	o := embedded.Options{ClientAddress: "master"}
	o.Replication.Listen = testport.Address(t)
	o.Store.SegmentSize, o.Store.Policy, o.Store.Memory.Bytes = segment, getmessage.Distance, 4096
	c := embeddedConfig(t)
	c.Listen, c.Master = testport.Address(t), o.Replication.Listen
	slave := release04.embed(t, c)
	master, err := embedded.Open(t.Context(), t.TempDir(), o)
	storetest.Must(t, err)
	defer master.Close()
	waitfor.True(t, "the slave", func() bool { return len(router.ViewOf(master).Router.Known()) > 0 })
	for offset := range int64(count) {
		_, err := master.Append(t.Context(), storetest.Message("orders", 0, offset, 1024))
		storetest.Must(t, err)
	}
	waitfor.True(t, "the copy", func() bool {
		copied, err := slave.Read("orders", 0)
		return err == nil && copied.End() == count
	})
	storetest.Must(t, master.Store().SetRetention(warmlog.Retention{MaxBytes: 4 * segment, Interval: time.Hour}))
	_, err = master.Store().Retain(t.Context())
	storetest.Must(t, err)

	var b getmessage.Batch
	defer b.Release()
	pull := func(offset int64, stay bool) embedded.PullResult {
		result, err := master.Pull(t.Context(), embedded.PullRequest{Topic: "orders", Offset: offset, Stay: stay}, &b)
		storetest.Must(t, err)
		return result
	}
	if r := pull(1, false); r.Moved || r.NextOffset != 1 || r.Next.Name != c.Listen {
		t.Errorf("a consumer that can move gets %+v", r)
	}
	moved := pull(1, true)
	if !moved.Moved || moved.Lost != moved.NextOffset-1 {
		t.Errorf("a consumer that stays gets %+v", moved)
	}
	pull(moved.NextOffset, true)
	storetest.Must(t, storetest.Check(&b.Records()[0], "orders", 0, moved.NextOffset))
	if cold := master.Store().Stats().Cold; cold.FetchedBytes != 0 || cold.FetchFailures != 0 {
		t.Errorf("%+v", cold)
	}
}
