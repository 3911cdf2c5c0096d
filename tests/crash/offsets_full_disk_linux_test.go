package crash_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
)

// fullNode is a node with messages and groups in the topic "orders", on a disk that another program has filled.
type fullNode struct {
	*node.Node
	t           *testing.T
	dir, filler string
	options     node.Options
}

const (
	fullNodeMessages = 640
	idleGroups       = 3000 // their offsets are larger than the rest of the reserve
)

func openFullNode(t *testing.T) *fullNode {
	disk := disktest.New(t, 16)
	f := &fullNode{t: t, dir: filepath.Join(disk, "store")}
	f.options.SaveInterval = time.Hour
	f.options.Store = warmlog.Options{SegmentSize: 128 << 10, NoIndex: true, QueueFileSize: 20_000}
	f.Node = f.open(f.dir)
	for range fullNodeMessages {
		_, err := f.Append(t.Context(), &message.Message{Topic: "orders", Body: make([]byte, 1000)})
		must(t, err)
	}
	for i := range idleGroups {
		must(t, f.Commit("idle", fmt.Sprint("a group with a rather long name ", i), 0, 0))
	}
	must(t, f.Close())
	f.Node = f.open(f.dir)
	f.filler = storetest.FillDisk(t, f.Store(), disk)
	for err := error(nil); !errors.Is(err, warmlog.ErrNoSpace); { // uses up what the log has allocated
		must(t, err)
		_, err = f.Append(t.Context(), &message.Message{Topic: "orders", QueueID: 1})
	}
	storetest.FillDisk(t, f.Store(), disk)
	return f
}

func (f *fullNode) open(dir string) *node.Node {
	n, err := node.Open(f.t.Context(), dir, f.options)
	must(f.t, err)
	f.t.Cleanup(func() { _ = n.Close() })
	waitfor.Call(f.t, "the node", n.Ready)
	return n
}

// survivesKillWith checks the offset that the group has after a kill, or -1 for none.
func (f *fullNode) survivesKillWith(want int64) {
	f.t.Helper()
	killed := storetest.CopyRunning(f.t, f.dir)
	must(f.t, os.Remove(layout.Store(killed).Replication())) // the copy is a node alone
	offset, found, err := f.open(killed).Offset(f.t.Context(), "orders", "billing", 0)
	if must(f.t, err); found != (want >= 0) || found && offset != want {
		f.t.Errorf("a kill leaves the offset %d (%t), want %d", offset, found, want)
	}
}

// drain consumes the first queue, and calls each for its batches.
func (f *fullNode) drain(o node.ConsumeOptions, each func()) {
	f.t.Helper()
	ctx, stop := context.WithCancel(f.t.Context())
	defer stop()
	o.Topic, o.Group, o.Queues = "orders", "billing", []int32{0}
	ended := make(chan error, 1)
	go func() { ended <- f.Consume(ctx, o, func([]message.View) error { each(); return nil }) }()
	waitfor.True(f.t, "the end of the queue", func() bool {
		offset, _, _ := f.Offset(ctx, "orders", "billing", 0)
		return offset == fullNodeMessages || len(ended) > 0
	})
	stop()
	if err := waitfor.Receive(f.t, "the end of Consume", ended); !errors.Is(err, context.Canceled) {
		f.t.Fatalf("Consume: %v", err)
	}
}

func TestFullDiskStopsNoConsumerDeletionOrClose(t *testing.T) {
	storetest.Each(t, map[string]func(*fullNode){
		"durable loop": func(f *fullNode) {
			f.drain(node.ConsumeOptions{Durable: true}, func() {})
			must(f.t, f.FlushOffsets(f.t.Context()))
			f.survivesKillWith(fullNodeMessages)
		},
		"commit without results": func(f *fullNode) {
			commit := warmlog.Commit{Topic: "orders", Group: "billing", To: 7}
			_, err := f.Put(f.t.Context(), warmlog.PutOptions{Commit: &commit})
			must(f.t, err)
			f.survivesKillWith(7)
		},
		"results wait for space": func(f *fullNode) {
			var results node.Results
			batches := 0
			f.drain(node.ConsumeOptions{Results: &results}, func() {
				results.Add(&message.Message{Topic: "orders", QueueID: 2, Body: make([]byte, 10_000)})
				if batches++; batches == 1 {
					time.AfterFunc(200*time.Millisecond, func() { disktest.Free(f.t, f.filler) })
				}
			})
			if stored, err := f.Store().QueueEnd(f.t.Context(), "orders", 2); stored != int64(batches) {
				f.t.Errorf("%d batches have %d results: %v", batches, stored, err)
			}
		},
		"trim": func(f *fullNode) {
			must(f.t, f.Commit("orders", "billing", 0, fullNodeMessages))
			must(f.t, f.Trim(f.t.Context(), "orders", 0, fullNodeMessages))
			waitfor.True(f.t, "free segments", func() bool {
				_, err := f.Store().Retain(f.t.Context())
				return err == nil && f.Store().Stats().Min > 0
			})
			f.survivesKillWith(fullNodeMessages)
		},
		"deletions": func(f *fullNode) {
			must(f.t, f.Reset("orders", "billing", 0, 7))
			must(f.t, f.DeleteGroup("a group with a rather long name 1"))
			must(f.t, f.DeleteTopic(f.t.Context(), "orders"))
			f.survivesKillWith(-1)
		},
		"close": func(f *fullNode) {
			for offset := range int64(3) {
				must(f.t, f.Commit("orders", "billing", 0, offset))
				must(f.t, f.Close())
				disktest.Fill(f.t, filepath.Dir(f.dir))
				f.Node = f.open(f.dir)
			}
			f.survivesKillWith(2)
		},
	}, func(t *testing.T, use func(*fullNode)) { use(openFullNode(t)) })
}

// The slave cannot store the records of the commits, so it confirms the table instead.
func TestDurableConsumerGoesOnBesideAFullSlave(t *testing.T) {
	disk, address := disktest.New(t, 16), testport.Address(t)
	master := &fullNode{t: t, dir: t.TempDir()}
	master.options = node.Options{
		ClientAddress: "a", Store: warmlog.Options{SegmentSize: 128 << 10, NoIndex: true, QueueFileSize: 20_000},
		Replication: replication.Options{Listen: address, Acks: 1, AckTimeout: time.Second},
	}
	master.options.Store.Limits.MemoryMessages = fullNodeMessages
	options := master.options
	options.ClientAddress, options.Replication = "b", replication.Options{Master: replication.At(address)}
	slave, err := node.Open(t.Context(), filepath.Join(disk, "store"), options)
	must(t, err)
	defer slave.Close()
	master.Node = master.open(master.dir)
	for range fullNodeMessages {
		waitfor.Success(t, "an append", func() error {
			placed, err := master.Append(t.Context(), &message.Message{Topic: "orders"})
			if placed.Size > 0 {
				return nil
			}
			return err
		})
	}
	waitfor.True(t, "the full slave", func() bool {
		storetest.FillDisk(t, slave.Store(), disk)
		_, err := master.Append(t.Context(), &message.Message{Topic: "other", Body: make([]byte, 100<<10)})
		return err != nil && parts.Of(slave.Store()).Writable() != nil
	})
	master.drain(node.ConsumeOptions{Durable: true, MaxMessages: fullNodeMessages / 2}, func() {})
	waitfor.Success(t, "the flush", func() error { return master.FlushOffsets(t.Context()) })
	master.dir = slave.Store().Dir()
	master.options = node.Options{Store: options.Store}
	master.survivesKillWith(fullNodeMessages)
}

func TestSyncSavesCommitsOnAFullDisk(t *testing.T) {
	f := openFullNode(t)
	for offset := range int64(3) {
		must(t, f.Commit("orders", "billing", 0, offset))
		must(t, f.Sync(t.Context()))
	}
	f.survivesKillWith(2)
}
