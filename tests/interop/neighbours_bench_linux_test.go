package interop

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/backlog"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// flushedPair is a running master that waits for its slave. Both have SYNC_FLUSH.
type flushedPair struct {
	master, slave string // addresses
	warmUps       int    // runs that are not reported
	// release makes the brokers give up what they hold of their logs, in mappings and in their own memory.
	release func()
}

// BenchmarkNeighbours sends to a pair of warmlog serve and to a pair of RocketMQ brokers, while a group replays a
// backlog at the slave. Each broker has a disk with one budget for reads and writes.
//
// Both pairs have SYNC_FLUSH and SYNC_MASTER. warmlog restarts before each run. RocketMQ keeps running, and has one
// more run that warms up its JVMs. Its slave begins with a copy of the master's files, because a new one would copy
// only the last segment.
func BenchmarkNeighbours(b *testing.B) {
	n := backlog.BasicNeighbours
	b.Run("warmlog", func(b *testing.B) { measurePair(b, n, n.LapBytes(), ownFlushedPair) })
	b.Run("rocketmq", func(b *testing.B) {
		consoleOf(b) // skips without Java
		// RocketMQ would serve a second lap from the page cache.
		measurePair(b, n, n.LogBytes(), realFlushedPair)
	})
}

func measurePair(
	b *testing.B, n backlog.Neighbours, logBytes int64, start func(c *comparison, slaveDir string) flushedPair,
) {
	masterDisk, slaveDisk := disktest.NewVolume(b), disktest.NewVolume(b)
	log := backlog.WriteIn(b, filepath.Join(masterDisk.Dir, "store"), n.Shape, logBytes)
	copied := &backlog.Log{Dir: filepath.Join(slaveDisk.Dir, "store"), Bytes: log.Bytes, Ends: log.Ends}
	p := start(&comparison{B: b, log: log}, copied.Dir)
	p.awaitSlave(b, n.Queues)
	masterDisk.Limit(b, n.Disk)
	slaveDisk.Limit(b, n.Disk)
	run := func() backlog.Figures {
		p.release()
		p.awaitSlave(b, n.Queues)
		log.Evict(b)
		copied.Evict(b)
		master, slave := backlog.Dial(b, p.master, 1), backlog.Dial(b, p.slave, 1)
		defer master.Close()
		defer slave.Close()
		n.Age(b, master)
		return n.Measure(b, master, backlog.ReplayJob(slave, copied.Dir, copied.Readers("backlog")))
	}
	if !testing.Short() {
		for range p.warmUps {
			run()
		}
	}
	backlog.ReportMediansOf(b, backlog.NeighboursRuns, run)
}

// awaitSlave waits until the master accepts a message, and the slave serves all messages.
func (p flushedPair) awaitSlave(b *testing.B, queues int) {
	master := backlog.Dial(b, p.master, 1)
	defer master.Close()
	producer := backlog.NewProducer(backlog.Shape{Queues: queues, Body: 16}, true, queues, 0)
	waitfor.Success(b, "a send that the slave acknowledges", func() error {
		return master.Send(b.Context(), producer.Next())
	})
	for queue := range queues {
		end, err := master.End(b.Context(), int32(queue))
		must(b, err)
		waitfor.Equal(b, "the code of a pull of the last message at the slave", remoting.Success, func() int32 {
			return pull(b, p.slave, "probe", backlog.Topic, queue, end-1).Code
		})
	}
}

func ownFlushedPair(c *comparison, slaveDir string) flushedPair {
	names := named(c)
	common := []string{"--segment-size=0", "--name-service=", "--flushed"}
	master := newNode(c, names, append(common, "--dir", c.log.Dir, "--in-sync=1")...)
	slave := newNode(c, names, append(common, "--dir", slaveDir, "--broker-id=1", "--master-ha", master.ha)...)
	master.start()
	slave.start()
	c.createTopic(names, master.address)
	return flushedPair{master: master.address, slave: slave.address, release: func() {
		slave.stop()
		master.stop()
		master.start()
		slave.start()
	}}
}

func realFlushedPair(c *comparison, slaveDir string) flushedPair {
	must(c, os.CopyFS(slaveDir, os.DirFS(c.log.Dir))) // a new slave would copy only the last segment
	names, masterPort, slavePort := named(c), ports(c), ports(c)
	master, slave := newBenchJVM(c.B), newBenchJVM(c.B)
	common := []string{"mappedFileSizeCommitLog=1073741824", "flushDiskType=SYNC_FLUSH",
		"flushDelayOffsetInterval=10000", "flushConsumerOffsetInterval=5000"} // the defaults, which tests shorten
	startReal(c, master.console, masterPort, names, c.log.Dir,
		append(common, "brokerId=0", "brokerRole=SYNC_MASTER", "totalReplicas=2", "inSyncReplicas=2")...)
	c.createTopic(names, local(masterPort))
	// The ratio gives the slave the limits of a pull for a backlog beyond 40 % of the memory.
	startReal(c, slave.console, slavePort, names, slaveDir,
		append(common, "brokerId=1", "brokerRole=SLAVE", "accessMessageInMemoryMaxRatio=0")...)
	slave.call(c, "register", fmt.Sprint(slavePort)) // the answer names its master
	slave.call(c, "copy", fmt.Sprint(slavePort))
	return flushedPair{master: local(masterPort), slave: local(slavePort), warmUps: 1, release: func() {
		master.call(c, "releasePages", fmt.Sprint(masterPort))
		slave.call(c, "releasePages", fmt.Sprint(slavePort))
	}}
}
