package memory_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
)

func TestMasterReadsNoEvictedBacklogAndItsSlaveReadsItOnce(t *testing.T) {
	long.Slow(t)
	written := writeUneven(t)
	for name, read := range map[string]topicReader{"Consume": consumeTopic, "Group.Pull": takeTopic} {
		t.Run(name, func(t *testing.T) {
			storetest.Retry(t, func(t *testing.T) error {
				return fetchUneven(t, storetest.CopyRunning(t, written), read)
			})
		})
	}
}

// withPair calls use with a master, and a slave that supplies it with records.
func withPair(t *testing.T, masterDir, slaveDir string, use func(master, slave *node.Node)) {
	open := func(dir, name string, r replication.Options) *node.Node {
		o := unevenOptions
		o.ClientAddress, o.Replication = name, r
		o.Store.ReadAheadBytes = 8 << 20
		n, err := node.Open(t.Context(), dir, o)
		must(t, err)
		return n
	}
	address := testport.Address(t)
	master := open(masterDir, "master", replication.Options{Listen: address})
	defer func() { must(t, master.Close()) }()
	slave := open(slaveDir, "slave", replication.Options{Master: replication.At(address)})
	defer func() { must(t, slave.Close()) }()
	waitfor.Call(t, "the master", master.Ready)
	waitfor.True(t, "the slave", func() bool {
		status := master.Status()
		hasAll := slave.Store().Stats().Dispatched >= status.Replication.Written
		return hasAll && len(status.Others) > 0 && parts.Of(master.Store()).Replication.Supplier("slave") != nil
	})
	use(master, slave)
}

func fetchUneven(t *testing.T, dir string, read topicReader) (result error) {
	slaveDir := t.TempDir()
	withPair(t, dir, slaveDir, func(_, _ *node.Node) {})
	storetest.EvictStore(t, dir)
	storetest.EvictStore(t, slaveDir)
	withPair(t, dir, slaveDir, func(master, slave *node.Node) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		before := master.Store().Stats().Cold.ReadBytes
		var received, bytes atomic.Int64
		var err error
		waitfor.Return(t, "the reader", func() {
			err = read(ctx, master, func(records []message.View) {
				for i := range records {
					bytes.Add(int64(records[i].Size()))
				}
				if received.Add(int64(len(records))) > unevenMessages {
					stop()
				}
			})
		})
		if !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
		own, copied, backlog := master.Store().Stats().Cold, slave.Store().Stats().Cold, bytes.Load()
		t.Logf("for %d bytes, the master reads %d, and the slave %d", backlog, own.ReadBytes-before, copied.ReadBytes)
		if own.ReadBytes-before > backlog/20 || own.FetchedBytes < backlog/2 || copied.ReadBytes > 2*backlog {
			result = fmt.Errorf("a backlog of %d bytes; the master: %+v; the slave: %+v", backlog, own, copied)
		}
	})
	return result
}
