package replication_test

import (
	"io"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// RocketMQ's slaves show all records that they get, and never remove one. So they get confirmed records only.

// askAsRocketMQSlave connects to a member like a RocketMQ slave whose log ends at a physical offset.
func (m *machine) askAsRocketMQSlave(at int64) net.Conn {
	t := m.g.t
	t.Helper()
	conn, err := m.g.network.Process(netip.MustParseAddr("10.0.1.1")).Dial(t.Context(), m.address())
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	must(t, conn.SetDeadline(time.Now().Add(waitfor.Limit)))
	report(t, conn, at)
	return conn
}

// endBeforeHeartbeat reads the frames of a master up to its next heartbeat, and returns the end of the received log.
func endBeforeHeartbeat(t *testing.T, conn net.Conn) int64 {
	t.Helper()
	for {
		if f := readFrame(t, conn); len(f.body) == 0 {
			return f.off
		}
	}
}

func TestRocketMQSlaveGetsNoUnconfirmedRecords(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		master, slave := g.members[0], g.members[1]
		slave.hang()
		confirmed := master.sendUnconfirmed()
		if end := endBeforeHeartbeat(t, master.askAsRocketMQSlave(0)); end != confirmed {
			t.Errorf("the slave gets the log up to %d, which is confirmed up to %d", end, confirmed)
		}
		// This slave has records of another master.
		if n, err := io.Copy(io.Discard, master.askAsRocketMQSlave(master.node.Status().Written)); n > 0 || err != nil {
			t.Errorf("a slave with more than the confirmed log gets %d bytes: %v", n, err)
		}
	})
}

// The master is copying the records that its log lacks.
func TestRocketMQSlaveWaitsForAStartingMaster(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		master, slave := g.members[0], g.members[1]
		must(t, master.send(100<<10))
		end := slave.node.Status().Written
		slave.setPath(master, memnet.Fault{Rate: 100 << 10})
		master.kill()
		master.dir = g.t.TempDir()
		master.start()
		g.await("the start of the copy", func() bool { return master.node.Status().Incomplete == end })
		if got := endBeforeHeartbeat(t, master.askAsRocketMQSlave(end)); got != end {
			t.Errorf("the slave continues at %d, and has the log up to %d", got, end)
		}
	})
}

func TestRocketMQSlaveBelowTheOldestSegmentIsRefused(t *testing.T) {
	bubble(t, func(t *testing.T) {
		master := newAgingMaster(t)
		master.fill(0, 10)
		master.expire()
		report(t, dial(t, master.end), 100)
		until(t, master.end, says("the master's starts at"))
	})
}

// A synchronous RocketMQ master acknowledges each message below a report.
func TestSlaveReportsOnlyStoredRecordsToRocketMQ(t *testing.T) {
	bubble(t, func(t *testing.T) {
		source, l := t.TempDir(), listen(t)
		ends := history(t, source, 2, 2, "")
		o := replication.Options{Name: "slave", Protocol: replication.RocketMQ}
		o.Master = replication.At(l.Addr().String())
		slave := start(t, t.TempDir(), o)
		conn := accept(t, l)
		readReport(t, conn)
		_, err := conn.Write(appendFrame(nil, frame{0, logBytes(t, source, 0, ends[1]-1)}))
		must(t, err)
		if got := readReport(t, conn); got != ends[0] {
			t.Errorf("the slave reports %d, and has whole records up to %d", got, ends[0])
		}
		if _, err := os.Stat(layout.Store(slave.dir).Takeover()); err != nil {
			t.Errorf("a broker would not import the waiting work of RocketMQ: %v", err)
		}
	})
}
