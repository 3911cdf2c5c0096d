package broker_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/tempdir"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/pagecache"
)

// A consumer whose messages are not in the page cache of the master is sent to the slave, also near the end of the log.
// When they are resident again, it reads them from the master.
func TestColdReadsGoToSlave(t *testing.T) {
	g, dir := &group{t: t}, tempdir.OnDisk(t)
	master, slave := g.begin(dir, 0), g.begin(t.TempDir(), 1)
	defer func() { must(t, slave.Close()) }()
	c := connect(t, master)
	for range 40 {
		c.send("Orders", 0, strings.Repeat("x", 64<<10))
	}
	first := filepath.Join(dir, "commitlog", "00000000000000000000")
	awaitVisible(t, slave, master)
	must(t, master.Close())

	f, err := os.Open(first)
	must(t, err)
	defer f.Close()
	storetest.Evict(t, f)
	master = g.begin(dir, 0)
	defer func() { must(t, master.Close()) }()
	c = connect(t, master)
	there := connect(t, slave)
	there.awaitMessage("billing", 0) // it has the topic
	sent := func() int64 {
		a := c.do(brokertest.Pull("billing", "Orders", 0, 0, "maxMsgNums", 1))
		c.succeeds(a)
		return field(t, a, "suggestWhichBrokerId")
	}
	waitfor.Equal(t, "the suggested broker", 1, func() int64 { // the slave has connected
		must(t, pagecache.Evict(f)) // the last pull may have loaded pages
		return sent()
	})
	// The consumer stays at the slave until little is left to read. It does not alternate.
	at, id, moves := []client{c, there}, int64(0), []int64{}
	for next := int64(0); next < 40; {
		must(t, pagecache.Evict(f))
		a := at[id].pull("billing", "Orders", 0, next, 0, "maxMsgNums", 1)
		c.succeeds(a)
		next = field(t, a, "nextBeginOffset")
		if to := field(t, a, "suggestWhichBrokerId"); to != id {
			id, moves = to, append(moves, to)
		}
	}
	if fmt.Sprint(moves) != "[1 0]" {
		t.Error("the consumer is sent to ", moves)
	}
	waitfor.Equal(t, "the suggested broker", 0, func() int64 {
		_, err := os.ReadFile(first)
		must(t, err)
		return sent()
	})
}
