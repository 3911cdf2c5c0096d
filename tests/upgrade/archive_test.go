package upgrade_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/archive"
	"github.com/warmlog/warmlog/internal/testing/nodeproc"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	embedded "github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
)

func TestRelease05OpensAStoreOnlyWithoutAnArchive(t *testing.T) {
	t.Parallel()
	release05.tool(t)
	ctx, dir, backup := t.Context(), t.TempDir(), t.TempDir()
	isRefused := func(dir string) {
		t.Helper()
		if _, err := release05.try(t, "verify", dir); !strings.Contains(fmt.Sprint(err), "a newer release") {
			t.Fatalf("release 0.5 returns %v", err)
		}
	}
	o := warmlog.Options{SegmentSize: 64 << 10, QueueFileSize: 10_000}
	o.Retention.MaxBytes = 128 << 10
	o.Archive.Bucket = archive.Dir(t.TempDir())
	s := open(t, dir, o)
	isRefused(dir) // as after a kill
	for offset := range int64(300) {
		_, err := s.Append(ctx, storetest.Message("orders", 0, offset, 1024))
		storetest.Must(t, err)
	}
	waitfor.Call(t, "the upload", s.FlushArchive)
	_, err := s.Retain(ctx)
	storetest.Must(t, err)
	storetest.Must(t, s.Snapshot(ctx, backup))
	storetest.Must(t, s.Close())
	isRefused(dir)
	isRefused(backup)

	s = open(t, dir, warmlog.Options{Archive: warmlog.Archive{Abandon: true}})
	waitfor.True(t, "the end of the archive", func() bool { return s.Stats().Archive == nil })
	end := s.Stats().Written
	storetest.Must(t, s.Close())
	old := release05.embed(t, nodeproc.Config{Dir: dir, MaxBytes: 128 << 10})
	for range 8 {
		storetest.Must(t, old.Append(nodeproc.Message{Topic: "orders", Body: strings.Repeat("x", 40<<10)}))
	}
	waitfor.AtLeast(t, "the deletion of all records of the archive", end, func() int64 {
		start, _ := old.LogStart()
		return start
	})
	old.Close()
	if st := open(t, dir, warmlog.Options{}).Stats().Archive; st != nil {
		t.Errorf("the archive is back: %+v", st)
	}
}

func TestNodeOfRelease05GetsNoLogWithAnArchive(t *testing.T) {
	t.Parallel()
	const reason = "upgrade the older node"
	ctx, dir, c := t.Context(), t.TempDir(), embeddedConfig(t)
	c.Listen = testport.Address(t)
	old := release05.embed(t, c)
	o := embedded.Options{ClientAddress: "new"}
	o.Replication.Listen, o.Replication.Master = testport.Address(t), replication.At(c.Listen)
	o.Store.Archive.Bucket = archive.Dir(t.TempDir())
	o.Store.Retention = warmlog.Retention{MaxBytes: 128 << 10, Interval: time.Hour}
	start := func() *embedded.Node {
		n, err := embedded.Open(ctx, dir, o)
		storetest.Must(t, err)
		t.Cleanup(func() { _ = n.Close() })
		return n
	}
	isRefused := func(status func() (embedded.Status, error)) {
		t.Helper()
		waitfor.State(t, "the refusal", func() (string, bool) {
			st, err := status()
			text := fmt.Sprint(st.Replication.State, st.Replication.Master, err)
			return text, strings.Contains(text, reason)
		})
	}

	// A slave with a bucket follows, and keeps its segments.
	n := start()
	hasOrders := func(want int64) {
		t.Helper()
		waitfor.Equal(t, "the end of the queue", want, func() int64 {
			end, _ := n.Store().QueueEnd(ctx, "orders", 0)
			return end
		})
	}
	appendOrders(t, old)
	hasOrders(30)
	for range 8 {
		storetest.Must(t, old.Append(nodeproc.Message{Topic: "orders", Body: strings.Repeat("x", 40<<10)}))
	}
	hasOrders(38)
	if deleted, err := n.Store().Retain(ctx); err != nil || len(deleted) > 0 {
		t.Fatalf("the slave deletes %v: %v", deleted, err)
	}

	storetest.Must(t, n.Promote(ctx, false))
	isRefused(old.Status)
	waitfor.Call(t, "the upload", n.Store().FlushArchive)
	if err := old.Promote(false); err == nil {
		t.Fatal("the older node is promoted")
	}
	_, err := n.Append(ctx, storetest.Message("orders", 0, 38, 100))
	storetest.Must(t, err)

	storetest.Must(t, n.Close())
	storetest.Must(t, old.Promote(true))
	n = start()
	isRefused(func() (embedded.Status, error) { return n.Status(), nil })
	old.Close()
	storetest.Must(t, n.Promote(ctx, true))
	hasOrders(39)
	waitfor.Call(t, "the upload", n.Store().FlushArchive)
}
