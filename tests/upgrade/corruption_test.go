package upgrade_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/testproc"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	embedded "github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
)

func TestLastReleaseCopiesARepairedLog(t *testing.T) {
	t.Parallel()
	tool := lastRelease.tool(t)
	start := func(o replication.Options) (*warmlog.Store, *replication.Node) {
		s := storetest.Create(t, t.TempDir(), warmlog.Options{Role: getmessage.Slave})
		node, err := replication.Start(s, o)
		storetest.Must(t, err)
		t.Cleanup(func() { storetest.Must(t, node.Close()) })
		return s, node
	}
	s, master := start(replication.Options{Name: "master", Listen: "127.0.0.1:0"})
	waitfor.Call(t, "the master", master.Ready)
	storetest.Append(t, s, "orders", 0, 0, 50)
	awaitCopies := func(want int) {
		waitfor.Equal(t, "slaves with the log", want, func() int {
			st := master.Status()
			lacks := func(one replication.Slave) bool { return one.Written == nil || *one.Written < st.Written }
			return len(slices.DeleteFunc(st.Slaves, lacks))
		})
	}
	start(replication.Options{Name: "intact", Master: replication.At(master.Address().String())})
	awaitCopies(1)
	storetest.Flip(t, filepath.Join(s.Dir(), "commitlog", layout.FileName(0)), 100, 0)

	slave := exec.Command(tool, "replicate", "--from", master.Address().String(), "--dir", t.TempDir())
	defer testproc.Launch(t, slave).Kill()
	awaitCopies(2)
}

func TestCorruptRecordWaitsForASlaveOfTheLastRelease(t *testing.T) {
	t.Parallel()
	const segment, count = 64 << 10, 10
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
	waitfor.True(t, "the copy", func() bool {
		copied, err := slave.Read("orders", 0)
		return err == nil && copied.End() == count && len(master.Status().Others) > 0
	})
	slave.Close()
	storetest.Must(t, master.Close()) // a node trusts the records that it has just written
	dir := master.Store().Dir()
	storetest.FlipInLog(t, dir, segment, storetest.InBody)
	testport.AwaitClosed(t, o.Replication.Listen)
	master, err = embedded.Open(ctx, dir, o)
	storetest.Must(t, err)
	defer master.Close()

	var b getmessage.Batch
	defer b.Release()
	pull := func() int64 {
		result, err := master.Pull(ctx, embedded.PullRequest{Topic: "orders", Stay: true}, &b)
		if err != nil || result.Lost > 0 {
			t.Fatalf("the pull gets %+v: %v", result, err)
		}
		return result.NextOffset
	}
	waitfor.Call(t, "the master", master.Ready)
	waitfor.True(t, "the condition", func() bool {
		return pull() == 0 && strings.Contains(fmt.Sprint(master.Store().Health()), c.Listen)
	})
	lastRelease.embed(t, c)
	waitfor.True(t, "the repair", func() bool { return pull() > 0 })
	storetest.Must(t, storetest.Check(&b.Records()[0], "orders", 0, 0))
}
