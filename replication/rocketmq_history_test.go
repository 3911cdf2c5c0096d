package replication_test

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/replication"
)

// realMaster serves the range [from, end) of a store's log like a RocketMQ master: it sends the log from the requested
// offset on, and then heartbeats.
func realMaster(t *testing.T, dir string, from, end int64) (address string) {
	l, log := listen(t), logBytes(t, dir, 0, end) // a connection can outlast the files
	serve := func(conn net.Conn) {
		defer conn.Close()
		b := make([]byte, 8)
		if _, err := io.ReadFull(conn, b); err != nil {
			return
		}
		at := int64(binary.BigEndian.Uint64(b))
		if at == 0 {
			at = end - end%segmentSize
		}
		for at >= from && at < end {
			to := at - at%segmentSize + segmentSize
			f := frame{at, log[at:min(to, end, at+32<<10)]}
			if _, err := conn.Write(appendFrame(nil, f)); err != nil {
				return
			}
			at += int64(len(f.body))
		}
		for {
			if _, err := conn.Write(appendFrame(nil, frame{off: at})); err != nil {
				return
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go serve(conn)
		}
	}()
	return l.Addr().String()
}

// history creates a store with n messages, and returns the physical offset of each one's end. Stores with different
// texts have different messages from the given one on.
func history(t *testing.T, dir string, n, from int64, text string) (ends []int64) {
	t.Helper()
	s, err := warmlog.Open(dir, warmlog.Options{SegmentSize: segmentSize, QueueFileSize: 20 * 100, Role: getmessage.Master, Clock: func() time.Time { return time.UnixMilli(1700000000000) }})
	must(t, err)
	for i := range n {
		m := storetest.Message("orders", 0, i, 500)
		m.BornTimestamp = 1 // the same in all stores
		if i >= from {
			copy(m.Body, text)
		}
		_, err := s.Append(t.Context(), m)
		must(t, err)
		ends = append(ends, parts.Of(s).Ends().Written)
	}
	must(t, s.Close())
	return ends
}

// A slave whose log is not a part of its master's reports that, and appends nothing.
func TestRocketMQMasterWithDivergedLog(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "master")
	ends := history(t, dir, 1000, 1000, "")
	end := ends[999]
	for _, c := range []struct {
		name      string
		have      int64 // messages of the slave; the last three are different from the master's
		from, end int64 // range of the master's log
		state     string
	}{
		{"longer", 103, 0, ends[99], "the master sends nothing from"},
		{"much longer", 803, 0, ends[99], "the master sends nothing from"},
		{"as long", 103, 0, ends[102], "the logs differ before"},
		{"shorter", 103, 0, end, "the logs differ before"},
		{"deleted", 103, 4 * segmentSize, end, "it has deleted this part"},
	} {
		t.Run(c.name, func(t *testing.T) {
			own := t.TempDir()
			has := history(t, own, c.have, c.have-3, "own")
			before := logBytes(t, own, 0, has[c.have-1])
			slave := start(t, own, replication.Options{Name: "slave", Protocol: replication.RocketMQ, Master: replication.At(realMaster(t, dir, c.from, c.end))})
			s := until(t, slave, func(s replication.Status) bool {
				return s.Master != nil && !s.Master.Connected && strings.Contains(s.State, c.state)
			})
			t.Log(s.State)
			slave.stop()
			if string(before) != string(logBytes(t, own, 0, has[c.have-1])) || s.Written != has[c.have-1] {
				t.Errorf("the slave's log ends at %d, before at %d", s.Written, has[c.have-1])
			}
		})
	}
}

// ask connects like a RocketMQ slave whose log ends at a physical offset. It returns the connection, and whether the
// master accepts the slave.
func ask(t *testing.T, m *end, at int64) (net.Conn, bool) {
	t.Helper()
	conn := dial(t, m)
	report(t, conn, at)
	served := serves(conn)
	s := until(t, m, func(s replication.Status) bool {
		return served(s) || slices.ContainsFunc(s.Slaves, func(one replication.Slave) bool { return one.Name == conn.LocalAddr().String() && !one.Connected })
	})
	return conn, served(s)
}

// A slave whose log was longer than the master's is refused for good, even if the master's log is longer now: its last
// records may be different.
func TestRocketMQSlaveWithDivergedLog(t *testing.T) {
	t.Parallel()
	master := start(t, t.TempDir(), masterOptions(replication.Options{}))
	awaitReady(t, master)
	master.fill(0, 10)
	end := parts.Of(master.store).Ends().Written
	if _, served := ask(t, master, end+100); served {
		t.Error("a slave with a longer log is accepted")
	}
	master.fill(10, 10)
	if _, served := ask(t, master, end+100); served {
		t.Error("a slave that had a longer log is accepted")
	}
	t.Log(master.node.Status().Slaves)

	// A slave with a part of this master's log is accepted. It may reconnect at any offset that it was sent.
	conn, served := ask(t, master, end)
	if !served {
		t.Fatal(master.node.Status())
	}
	next := end + int64(len(readFrame(t, conn).body))
	if _, served := ask(t, master, next); !served { // the first connection may still exist
		t.Error(master.node.Status())
	}

	// After a crash, the master does not know how much of its log it has lost.
	dir := master.image()
	again := start(t, dir, masterOptions(replication.Options{}))
	awaitReady(t, again)
	end = parts.Of(again.store).Ends().Written
	again.fill(20, 10)
	if _, served := ask(t, again, end+100); served {
		t.Error("a slave that may have lost records of the master is accepted")
	}
	if _, served := ask(t, again, end); !served {
		t.Error(again.node.Status())
	}
	// After a clean stop, the master has lost nothing.
	again.stop()
	again = start(t, dir, masterOptions(replication.Options{}))
	awaitReady(t, again)
	end = parts.Of(again.store).Ends().Written
	again.fill(30, 10)
	if _, served := ask(t, again, end+100); !served {
		t.Error(again.node.Status())
	}
}

// A new slave starts with the last segment: RocketMQ's protocol cannot copy earlier ones. The states of both nodes say
// so.
func TestNewRocketMQSlave(t *testing.T) {
	t.Parallel()
	master := start(t, t.TempDir(), masterOptions(replication.Options{}))
	awaitReady(t, master)
	master.fill(0, 1100)
	from := parts.Of(master.store).Ends().Written / segmentSize * segmentSize
	if from < 9*segmentSize {
		t.Fatal("fewer than ten segments")
	}
	slave := start(t, t.TempDir(), rocketmqSlaveOf(master, "slave"))
	caughtUp(t, slave, master)
	until(t, master, says(fmt.Sprintf("follows from %d on, because RocketMQ's protocol copies no earlier segments", from)))
	until(t, slave, func(s replication.Status) bool {
		return s.State == fmt.Sprintf("follows; the log starts at %d, because RocketMQ's protocol copies no earlier segments", from)
	})
	for i := range int64(5) { // later it continues at the end of its log
		slave.stop()
		master.fill(2000+300*i, 300)
		slave = start(t, slave.dir, rocketmqSlaveOf(master, "slave"))
	}
	caughtUp(t, slave, master)
	to := parts.Of(master.store).Ends().Written
	slave.stop()
	sameLog(t, master.dir, slave.dir, from, to)
}

// A slave whose segments have another size than the master's reports that, and appends nothing.
func TestRocketMQMasterHasOtherSegments(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "master")
	ends := history(t, dir, 400, 400, "")
	for _, size := range []int64{segmentSize / 2, 2 * segmentSize} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			store, err := warmlog.Open(t.TempDir(), warmlog.Options{SegmentSize: size, Role: getmessage.Slave})
			must(t, err)
			// These bytes fit into a segment of both sizes.
			must(t, parts.Of(store).AppendRaw(t.Context(), 0, logBytes(t, dir, 0, ends[9])))
			slave := startOn(t, "", store, replication.Options{Name: "slave", Protocol: replication.RocketMQ, Master: replication.At(realMaster(t, dir, 0, ends[399]))})
			s := until(t, slave, func(s replication.Status) bool { return strings.Contains(s.State, "segments have another size") })
			t.Log(s.State)
		})
	}
}

// Records from a RocketMQ master, which has no epochs, begin an epoch at the slave. A later master does not take them
// for its own.
func TestEpochsEndWhereRocketMQsMasterBegins(t *testing.T) {
	t.Parallel()
	master := start(t, t.TempDir(), masterOptions(replication.Options{}))
	awaitReady(t, master)
	master.fill(0, 10)
	slave := start(t, t.TempDir(), slaveOf(master, "slave"))
	caughtUp(t, slave, master)
	slave.stop()
	other := start(t, master.image(), masterOptions(replication.Options{}))
	must(t, other.node.Ready(t.Context()))
	other.fill(100, 30)
	master.fill(10, 10)
	slave = start(t, slave.dir, rocketmqSlaveOf(master, "slave"))
	caughtUp(t, slave, master)
	if s := slave.node.Status(); s.Epoch != master.node.Status().Epoch+1 {
		t.Errorf("%+v", s)
	}
	slave.stop()
	slave = start(t, slave.dir, slaveOf(other, "slave"))
	until(t, slave, func(s replication.Status) bool { return strings.Contains(s.State, "this master was replaced") })
}

// A frame that does not continue the log ends the connection. Its body is not appended.
func TestRocketMQFrameAfterGap(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "master")
	ends := history(t, dir, 20, 20, "")
	l := listen(t)
	slave := start(t, t.TempDir(), replication.Options{Name: "slave", Protocol: replication.RocketMQ, Master: replication.At(l.Addr().String())})
	conn := accept(t, l)
	readReport(t, conn)
	play(t, conn, appendFrame(nil, frame{0, logBytes(t, dir, 0, ends[9])}))
	_, err := conn.Write(appendFrame(nil, frame{ends[10], logBytes(t, dir, ends[10], ends[12])})) // in one write, because the slave closes the connection
	must(t, err)
	_, _ = io.Copy(io.Discard, conn) // returns when the slave has closed it
	if at := parts.Of(slave.store).Ends().Written; at != ends[9] {
		t.Errorf("the log ends at %d, the gap starts at %d", at, ends[9])
	}
}
