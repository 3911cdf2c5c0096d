package upgrade_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/tasks"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// pushOut makes a master with a limit of 1 MiB delete its present log.
func (c client) pushOut() {
	for range 100 {
		c.retry(send("Other", 0, strings.Repeat("x", 8<<10), nil))
	}
	c.ask(request(remoting.DeleteExpiredCommitLog, "", nil))
}

// That slave supplies no single records on the connection for fetches, so the master asks it as a client.
func TestMessageAtASlaveOfRelease05CanBeSentBack(t *testing.T) {
	t.Parallel()
	master, slave := newMember(t, 0), newMember(t, 1)
	master.start(today, "--retention-bytes", "1MiB", "--in-sync", "1")
	slave.start(release05, "--master-ha", master.ha())
	c := master.client()
	physical := brokertest.OffsetOf(t, c.retry(send("Orders", 0, "old", nil)))
	c.pushOut()
	query := fields{"topic": "Orders", "key": "k", "maxNum": "1", "beginTimestamp": "0", "endTimestamp": "0"}
	waitfor.True(t, "a history", func() bool {
		_, err := c.try(request(remoting.QueryMessage, "", query))
		return err != nil && strings.Contains(err.Error(), "has not seen")
	})

	c.ask(brokertest.SendBack("G", physical, 1))
	waitfor.True(t, "the retry", func() bool {
		return field(c.ask(brokertest.QueueEnd("%RETRY%G", 0)), "offset") == "1"
	})
}

// That slave supplies no records, so the master searches it as a client.
func TestSearchesShareOneConnectionToASlaveOfRelease04(t *testing.T) {
	t.Parallel()
	master, slave := newMember(t, 0), newMember(t, 1)
	master.start(today, "--retention-bytes", "1MiB", "--in-sync", "1")
	slave.start(release04, "--master-ha", master.ha(), "--max-connections", "2")
	c := master.client()
	c.retry(send("Orders", 0, "old", nil))
	c.pushOut()
	waitfor.True(t, "the deletion of the first segment", func() bool {
		_, err := os.Stat(filepath.Join(layout.Store(master.dir).CommitLog(), layout.FileName(0)))
		return os.IsNotExist(err)
	})
	search := func(int) error {
		query := fields{"topic": "Orders", "queueId": "0", "timestamp": "0"}
		a, err := c.try(request(remoting.SearchOffsetByTimestamp, "", query))
		if err == nil && field(a, "offset") != "0" {
			err = fmt.Errorf("the search ends at %s", field(a, "offset"))
		}
		return err
	}
	// A search also fails until the master knows the slave, and whenever the slave takes more than a second.
	waitfor.State(t, "64 searches without an error", func() (string, bool) {
		err := tasks.Each(64, 16, search)
		return fmt.Sprint(err), err == nil
	})
}
