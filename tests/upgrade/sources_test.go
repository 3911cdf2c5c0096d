package upgrade_test

import (
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	embedded "github.com/warmlog/warmlog/node"
)

// The slave also applies a trim of messages that only it has, which it has missed while it was absent.
func TestSlaveOfLastReleaseIsASource(t *testing.T) {
	t.Parallel()
	const segment, count = 64 << 10, 800
	ctx, o := t.Context(), embedded.Options{ClientAddress: "master"}
	o.Replication.Listen, o.Store.SegmentSize = testport.Address(t), segment
	c := embeddedConfig(t)
	c.Listen, c.Master = testport.Address(t), o.Replication.Listen
	slave := lastRelease.embed(t, c)
	master, err := embedded.Open(ctx, t.TempDir(), o)
	storetest.Must(t, err)
	defer master.Close()
	for offset := range int64(count) {
		_, err := master.Append(ctx, storetest.Message("orders", 0, offset, 1024))
		storetest.Must(t, err)
	}
	slaveHas := func(first int64) {
		waitfor.True(t, "the copy", func() bool {
			copied, err := slave.Read("orders", 0)
			return err == nil && copied.First == first && copied.End() == count
		})
		waitfor.True(t, "the slave", func() bool { return len(master.Status().Others) > 0 })
	}
	slaveHas(0) // before any limit: the first run of retention could overtake the slave
	storetest.Must(t, master.Store().SetRetention(warmlog.Retention{MaxBytes: 2 * segment, Interval: time.Hour}))
	_, err = master.Store().Retain(ctx)
	storetest.Must(t, err)
	waitfor.True(t, "the source", func() bool { return len(master.Status().Sources) == 1 })
	storetest.Must(t, master.Trim(ctx, "orders", 0, 10))
	slaveHas(10)

	slave.Close()
	waitfor.True(t, "the condition", func() bool {
		err := master.Store().Health()
		return err != nil && strings.Contains(err.Error(), c.Listen)
	})
	storetest.Must(t, master.Trim(ctx, "orders", 0, 20))
	var b getmessage.Batch
	defer b.Release()
	get := func(offset int64) getmessage.Status {
		storetest.Must(t, master.Store().Get(ctx, &getmessage.Request{Topic: "orders", Offset: offset}, &b))
		return b.Status
	}
	if status := get(500); status != getmessage.OffsetFoundNull {
		t.Errorf("a reader gets %v", status)
	}

	slave = lastRelease.embed(t, c)
	slaveHas(20)
	waitfor.Equal(t, "the move", getmessage.OffsetTooSmall, func() getmessage.Status { return get(15) })
	waitfor.Equal(t, "the message", getmessage.Found, func() getmessage.Status { return get(b.NextOffset) })
	storetest.Must(t, storetest.Check(&b.Records()[0], "orders", 0, 20))
}
