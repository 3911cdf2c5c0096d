package replication_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// rocketmqSlaveOf returns the options of a slave that uses RocketMQ's protocol.
func rocketmqSlaveOf(m *end, name string) replication.Options {
	o := slaveOf(m, name)
	o.Protocol = replication.RocketMQ
	return o
}

// until waits for a status of a node.
func until(t testing.TB, e *end, wanted func(s replication.Status) bool) replication.Status {
	t.Helper()
	return replication.Status(waitfor.State(t, "a status of the node", func() (status, bool) {
		s := e.node.Status()
		return status(s), wanted(s)
	}))
}

// says reports whether the status of a master has a slave whose state contains a text.
func says(text string) func(s replication.Status) bool {
	return func(s replication.Status) bool {
		for _, one := range s.Slaves {
			if strings.Contains(one.State, text) {
				return true
			}
		}
		return false
	}
}

// serves reports whether a master has accepted the slave at the other end of a connection.
func serves(conn net.Conn) func(s replication.Status) bool {
	return func(s replication.Status) bool {
		return slices.ContainsFunc(s.Slaves, func(one replication.Slave) bool { return one.Name == conn.LocalAddr().String() && one.Written != nil })
	}
}

// Master and slave of this package can use RocketMQ's protocol, too.
func TestRocketMQPair(t *testing.T) {
	t.Parallel()
	master := start(t, t.TempDir(), masterOptions(replication.Options{}))
	awaitReady(t, master)
	slave := start(t, t.TempDir(), rocketmqSlaveOf(master, "slave"))
	until(t, master, func(s replication.Status) bool { return len(s.Slaves) == 1 && s.Slaves[0].Written != nil })
	master.fill(0, 500)
	caughtUp(t, slave, master)
	to := parts.Of(master.store).Ends().Written
	s := until(t, master, func(s replication.Status) bool {
		return len(s.Slaves) == 1 && s.Slaves[0].Written != nil && *s.Slaves[0].Written == to
	}).Slaves[0]
	if s.Protocol != "rocketmq" || s.Flushed != nil {
		t.Errorf("%+v", s)
	}
	slave.stop()
	sameLog(t, master.dir, slave.dir, 0, to)
}

// Records that are longer than a block arrive in several ones.
func TestRocketMQLongRecords(t *testing.T) {
	t.Parallel()
	master := startLarge(t, masterOptions(replication.Options{}))
	awaitReady(t, master)
	slave := startLarge(t, rocketmqSlaveOf(master, "slave"))
	for i, size := range []int{10, 1 << 20, 256<<10 - 100, 10, 600_000} {
		_, err := master.store.Append(t.Context(), storetest.Message("orders", 0, int64(i), size))
		must(t, err)
	}
	caughtUp(t, slave, master)
	must(t, slave.store.Dispatch(t.Context()))
	for i := range int64(5) {
		pull(t, slave.store, "orders", 0, i)
	}
}

// A slave that neither reads nor reports is disconnected, although the master waits to send to it.
func TestRocketMQSlaveThatDoesNotRead(t *testing.T) {
	bubble(t, func(t *testing.T) {
		master := startLarge(t, masterOptions(replication.Options{DeadAfter: dead}))
		awaitReady(t, master)
		_, err := master.store.Append(t.Context(), storetest.Message("orders", 0, 0, 10))
		must(t, err)
		end := parts.Of(master.store).Ends().Written
		for i := range int64(12) { // more than the buffers of a connection hold
			_, err := master.store.Append(t.Context(), storetest.Message("orders", 0, i+1, 1<<20))
			must(t, err)
		}
		conn := dial(t, master)
		report(t, conn, end)
		_, err = conn.Read(make([]byte, 1)) // the master has accepted the slave
		must(t, err)
		until(t, master, func(s replication.Status) bool {
			return !slices.ContainsFunc(s.Slaves, func(one replication.Slave) bool { return one.Connected })
		})
	})
}

// startLarge starts a node with segments of 4 MiB.
func startLarge(t testing.TB, o replication.Options) *end {
	t.Helper()
	options, dir := storeOptions, t.TempDir()
	options.SegmentSize = 4 << 20
	return startOn(t, dir, openWith(t, dir, options), o)
}

// Any client can send the eight bytes of a RocketMQ slave's report. Such slaves are never in sync.
func TestRocketMQSlavesAreNotInSync(t *testing.T) {
	t.Parallel()
	master := start(t, t.TempDir(), masterOptions(replication.Options{Acks: 1}))
	awaitReady(t, master)
	conn := dial(t, master)
	report(t, conn, parts.Of(master.store).Ends().Written)
	s := until(t, master, func(s replication.Status) bool { return len(s.Slaves) == 1 && s.Slaves[0].Written != nil })
	if s.Slaves[0].Eligible {
		t.Errorf("%+v", s.Slaves[0])
	}
	_, err := master.store.Append(t.Context(), storetest.Message("orders", 0, 0, 10))
	if !errors.Is(err, replication.ErrTooFew) || !strings.Contains(err.Error(), "slaves that use RocketMQ's protocol never count") {
		t.Error(err)
	}
}

// The reports of a slave may arrive in pieces.
func TestRocketMQReports(t *testing.T) {
	t.Parallel()
	master := start(t, t.TempDir(), masterOptions(replication.Options{}))
	awaitReady(t, master)
	master.fill(0, 10)
	at := parts.Of(master.store).Ends().Written
	master.fill(10, 10)
	conn := dial(t, master)
	report(t, conn, at)
	if f := readFrame(t, conn); f.off != at {
		t.Errorf("the log is sent from %d on, the slave has it up to %d", f.off, at)
	}
	end := parts.Of(master.store).Ends().Written
	for _, c := range binary.BigEndian.AppendUint64(nil, uint64(end)) {
		_, err := conn.Write([]byte{c})
		must(t, err)
	}
	until(t, master, func(s replication.Status) bool { return s.Slaves[0].Written != nil && *s.Slaves[0].Written == end })
}

// If a client reports an impossible offset, it is disconnected, and the status has the reason.
func TestInvalidRocketMQReports(t *testing.T) {
	t.Parallel()
	master := start(t, t.TempDir(), masterOptions(replication.Options{}))
	awaitReady(t, master)
	master.fill(0, 10)
	end := parts.Of(master.store).Ends().Written
	for _, c := range []struct {
		name    string
		reports []int64
		state   string
	}{
		{"another protocol", []int64{int64(binary.BigEndian.Uint64([]byte("GET / HT")))}, `no replication protocol starts with "GET / HT"`},
		{"longer", []int64{end + 1}, "the master's at"},
		{"more than it was sent", []int64{end, end + 1}, "but was sent the log up to"},
		{"negative", []int64{end, -1}, "reports the offset -1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			conn := dial(t, master)
			for i, at := range c.reports {
				if i > 0 {
					until(t, master, serves(conn))
				}
				report(t, conn, at)
			}
			if n, err := io.Copy(io.Discard, conn); n > 0 && len(c.reports) == 1 {
				t.Errorf("the master has sent %d bytes, %v", n, err)
			}
			until(t, master, says(c.state))
		})
	}
	if s := master.node.Status(); s.Confirmed != nil && *s.Confirmed > end {
		t.Errorf("confirmed up to %d, the log ends at %d", *s.Confirmed, end)
	}
}

// A connection ends if the other end is silent, but not if it only sends heartbeats.
func TestIdleRocketMQConnections(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const dead = 2 * time.Second
		master := start(t, t.TempDir(), masterOptions(replication.Options{DeadAfter: dead / 4}))
		awaitReady(t, master)
		master.fill(0, 10)
		end := parts.Of(master.store).Ends().Written
		silent := dial(t, master)
		report(t, silent, end)
		waitfor.True(t, "a connection without a pause", func() bool { return stays(t, dial(t, master), end, dead) })
		if _, err := io.Copy(io.Discard, silent); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatal("the master does not close the silent connection")
		}

		l := listen(t)
		start(t, t.TempDir(), replication.Options{
			Name: "slave", Protocol: replication.RocketMQ, Master: replication.At(l.Addr().String()),
			DeadAfter: 25 * time.Millisecond,
		})
		reports := 0
		waitfor.AtLeast(t, "reports", 2, func() int { // the slave reconnects, because the master sends nothing
			var at int64
			if binary.Read(accept(t, l), binary.BigEndian, &at) == nil { // DeadAfter also limits the time to connect
				reports++
			}
			if at != 0 {
				t.Errorf("a slave with an empty log reports %d", at)
			}
			return reports
		})
	})
}

// stays fails the test if the master closes a connection on which both ends only send heartbeats. It returns false if
// this process was paused for so long that the master had to close the connection.
func stays(t *testing.T, conn net.Conn, end int64, dead time.Duration) bool {
	t.Helper()
	previous, silence := time.Now(), time.Duration(0) // no two reports have arrived further apart than silence
	for range 6 {                                     // there are four heartbeats within the time limit
		now, head := time.Now(), make([]byte, 12)
		err := binary.Write(conn, binary.BigEndian, end)
		if err == nil {
			_, err = io.ReadFull(conn, head)
		}
		previous, silence = now, max(silence, time.Since(previous))
		if err != nil {
			if silence < dead {
				t.Fatalf("the connection ended after a silence of %v: %v", silence, err)
			}
			return false
		}
		if !bytes.Equal(head, appendFrame(nil, frame{off: end})) {
			t.Fatalf("received %x, want a heartbeat at %d", head, end)
		}
	}
	return true
}
