package interop

import (
	"bytes"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

const (
	copiedTopic = "Copied"
	copiedBody  = 30_000 // 35 messages fill a segment
)

// sendLarge sends n messages to a broker, and returns the end of the last one in its log.
func sendLarge(t *testing.T, address string, n int) (end int64) {
	t.Helper()
	var sent *remoting.Command
	for i := range n {
		body := strings.Repeat(fmt.Sprint(i%10), copiedBody+i)
		sent = retry(t, address, brokertest.Send(copiedTopic, i%4, body))
	}
	offset := brokertest.Number(t, sent, "queueOffset")
	pulled := retry(t, address, brokertest.Pull("probe", copiedTopic, (n-1)%4, offset))
	last, err := message.Decode(pulled.Body)
	must(t, err)
	return last.PhysicalOffset() + int64(last.Size())
}

// sameLog compares the segment files of two stores from their start up to a physical offset.
func sameLog(t *testing.T, master, slave string, end int64) {
	t.Helper()
	for base := int64(0); base < end; base += segment {
		read := func(dir string) []byte {
			all, err := os.ReadFile(filepath.Join(layout.Store(dir).CommitLog(), layout.FileName(base)))
			must(t, err)
			return all[:min(segment, end-base)]
		}
		if !bytes.Equal(read(master), read(slave)) {
			t.Errorf("the segments at %d differ", base)
		}
	}
}

// followReal opens a store as the slave of a RocketMQ master, until stop is called or the test ends.
func followReal(t *testing.T, dir, ha string) (store *warmlog.Store, node *replication.Node, stop func()) {
	t.Helper()
	store, err := warmlog.Open(dir, warmlog.Options{SegmentSize: segment, Role: getmessage.Slave})
	must(t, err)
	o := replication.Options{Name: "slave", Protocol: replication.RocketMQ, Master: replication.At(ha)}
	node, err = replication.Start(store, o)
	must(t, err)
	stop = sync.OnceFunc(func() {
		must(t, node.Close())
		must(t, store.Close())
	})
	t.Cleanup(stop)
	return store, node, stop
}

// A RocketMQ slave copies several segments while messages are appended. Its files have the same bytes, and its queues
// have all messages.
func TestRealSlaveCopiesSegments(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	names, dir := named(t), t.TempDir()
	master := open(t, names)
	sendLarge(t, master.Address(), 10) // a new RocketMQ slave begins with the last segment
	slave := realBroker(t, names, dir, "brokerId=1", "brokerRole=SLAVE")
	copied := func() int64 { return holds(t, slave, copiedTopic) }
	waitfor.Equal(t, "the first messages at the slave", 10, copied)
	end := sendLarge(t, master.Address(), 100)
	waitfor.Equal(t, "all messages at the slave", 110, copied)
	sameLog(t, master.Store().Dir(), dir, end)
}

// A slave copies several segments of a RocketMQ master, and continues after a restart. Its files have the same bytes,
// and its queues have all messages. A slave with another log does not follow.
func TestSlaveCopiesSegmentsOfRealMaster(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	theirs, ours := t.TempDir(), t.TempDir()
	master := realBroker(t, named(t), theirs, "brokerId=0", "brokerRole=ASYNC_MASTER", "haSendHeartbeatInterval=200")
	ha := local(int(netip.MustParseAddrPort(master).Port()) + 1)
	var end int64
	copied := func(e commitlog.Ends) bool { return e.Written >= end }

	end = sendLarge(t, master, 10)
	store, _, stop := followReal(t, ours, ha)
	storetest.AwaitEnds(t, store, "the first messages", copied)
	end = sendLarge(t, master, 40)
	storetest.AwaitEnds(t, store, "the second segment", copied)
	stop()

	sendLarge(t, master, 40)
	store, _, stop = followReal(t, ours, ha)
	end = sendLarge(t, master, 20)
	storetest.AwaitEnds(t, store, "the messages after the restart", copied)
	waitfor.Equal(t, "the messages in the queues", 110, func() (n int64) {
		for queue := range int32(4) {
			_, next, err := store.QueueBounds(t.Context(), copiedTopic, queue)
			must(t, err)
			n += next
		}
		return n
	})
	stop()
	sameLog(t, theirs, ours, end)

	t.Run("different log", func(t *testing.T) { detectsOtherLog(t, ha, 5, "the logs differ before") })
	t.Run("longer log", func(t *testing.T) { detectsOtherLog(t, ha, 150, "its log is shorter") })
}

// detectsOtherLog starts a slave with messages of its own. A RocketMQ master reports no error, so the slave must detect
// the difference, and keep its log.
func detectsOtherLog(t *testing.T, ha string, messages int64, reason string) {
	dir := t.TempDir()
	own := storetest.Create(t, dir, warmlog.Options{SegmentSize: segment})
	for off := range messages {
		_, err := own.Append(t.Context(), storetest.Message("orders", 0, off, copiedBody))
		must(t, err)
	}
	end := parts.Of(own).Ends().Written
	must(t, own.Close())
	store, node, _ := followReal(t, dir, ha)
	waitfor.Text(t, "the state of the slave", reason, func() string { return node.Status().State })
	if now := parts.Of(store).Ends().Written; now != end {
		t.Errorf("the log ends at %d, before at %d", now, end)
	}
}
