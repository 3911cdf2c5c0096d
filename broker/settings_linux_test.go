package broker_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// Unread messages fill the disk of the master. The deletion of their topic is confirmed, and frees it.
func TestDeletionIsReplicatedFromAFullDisk(t *testing.T) {
	deleteFromFullDisk(t, func(c client, _ func()) { c.succeeds(c.deleteOrders()) })
}

func TestDeletionsThatFreeNothingLeaveTheReserve(t *testing.T) {
	long.Slow(t)
	deleteFromFullDisk(t, func(c client, fillRest func()) {
		fillRest()
		// These are twice the reserve. Each answers that the tables cannot be saved, or that nothing was changed.
		for range 2000 {
			c.ask(remoting.DeleteGroup, "", "groupName", strings.Repeat("g", 250))
		}
		for range 4 { // for the last bytes
			c.ask(remoting.DeleteGroup, "", "groupName", "g")
		}
		wantCode(t, c.ask(remoting.DeleteGroup, "", "groupName", "g"), remoting.ServiceNotAvailable)
		// The records of these have space. The files of the tables have no reserve, and may have to wait for retention.
		for _, a := range []*remoting.Command{c.ask(remoting.DeleteGroup, "", "groupName", "G"), c.deleteOrders()} {
			if !strings.Contains(a.Remark, ".json.tmp: no space") {
				c.succeeds(a)
			}
		}
	})
}

func (c client) deleteOrders() *remoting.Command {
	return c.ask(remoting.DeleteTopicInBroker, "", "topic", "Orders")
}

// deleteFromFullDisk fills the disk of a master, and checks that a function deletes the topic and so frees the disk.
func deleteFromFullDisk(t *testing.T, deleteTopic func(c client, fillRest func())) {
	disk := disktest.Tmpfs.New(t, 12)
	o := broker.Options{Dir: filepath.Join(disk, "store"), Acks: 1}
	o.Store.NoIndex = true
	o.Store.Retention = warmlog.Retention{MaxBytes: 2 << 20, KeepUnread: true, Interval: time.Hour}
	master := open(t, o)
	slave := open(t, broker.Options{ID: 1, Master: master.Node().Address().String})
	awaitAccepts(t, master, true)
	c := connect(t, master)
	c.consumer("G", "Orders")
	c.succeeds(c.send("Orders", 0, "unread"))
	c.commit("G", "Orders", 0, 0)
	for _, size := range []int{100_000, 3000, 1} {
		for c.send("Orders", 0, strings.Repeat(" ", size)).Code == remoting.Success {
		}
	}
	wantTrimmed(t, master, false)

	deleteTopic(c, func() { storetest.FillDisk(t, master.Store(), disk) })
	waitfor.Equal(t, "the queues at the slave", -1, func() int { return connect(t, slave).topicQueues("Orders") })
	waitfor.True(t, "space for producers", func() bool {
		return isTrimmed(t, master) && c.send("Orders", 0, "new").Code == remoting.Success
	})
	c.succeeds(c.deleteOrders()) // saves the tables
}
