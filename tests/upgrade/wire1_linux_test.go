package upgrade_test

import (
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

var byRocketMQ = []string{"--protocol", "rocketmq"}

// startWire1Pair starts a pair of release 0.1 under load.
func startWire1Pair(t *testing.T) (master, slave *node, l *load) {
	master, slave = newNode(t, t.TempDir()), newNode(t, t.TempDir())
	master.flags = []string{"--segment-size=65536"}
	slave.flags = []string{
		"--segment-size=65536", "--broker-id=1", "--master-ha", master.ha(), "--namesrv", master.names(),
	}
	master.start(wire1Release)
	slave.start(wire1Release)
	l = startLoad(t, master, slave)
	l.wantMaster(master)
	return master, slave, l
}

// wantBothVersions waits until a node has reported why it does not speak with release 0.1.
func wantBothVersions(t *testing.T, n *node) {
	t.Helper()
	waitfor.State(t, "an error with both versions", func() (string, bool) {
		for line := range strings.Lines(n.log.String()) {
			if strings.Contains(line, "version 1") && strings.Contains(line, "version 4") {
				return line, strings.Contains(line, "--protocol rocketmq")
			}
		}
		return n.log.String(), false
	})
}

func TestWire1PairIsUpgradedSlaveFirst(t *testing.T) {
	t.Parallel()
	master, slave, l := startWire1Pair(t)
	slave.start(today, anyDiskUse)
	wantBothVersions(t, slave)
	slave.start(today, append(byRocketMQ, anyDiskUse)...)
	l.wantMaster(master)
	master.start(today, anyDiskUse, "--replica", slave.ha())
	l.wantMaster(master)
	slave.start(today, anyDiskUse)
	l.wantMaster(master)
	l.finish()
}

func TestWire1PairIsUpgradedMasterFirst(t *testing.T) {
	t.Parallel()
	master, slave, l := startWire1Pair(t)
	slave.start(wire1Release, byRocketMQ...)
	l.wantMaster(master)
	master.start(today, anyDiskUse)
	l.wantMaster(master)
	slave.start(wire1Release)
	wantBothVersions(t, master)
	slave.start(today, anyDiskUse)
	l.wantMaster(master)
	l.finish()
}
