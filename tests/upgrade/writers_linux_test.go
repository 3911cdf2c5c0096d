package upgrade_test

import (
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// Writers without a pause keep many appends waiting for the slave. The stream then has many records, acknowledgements
// and moves of the high watermark under way, which each release groups in its own way.
func TestLastReleaseLeadsAndFollowsWithManyWriters(t *testing.T) {
	t.Parallel()
	bothWays(t, func(t *testing.T, ofMaster, ofSlave release) {
		for _, durability := range []string{"--flushed=false", "--flushed=true"} {
			t.Run(durability, func(t *testing.T) { confirmManyWriters(t, ofMaster, ofSlave, durability) })
		}
	})
}

func confirmManyWriters(t *testing.T, ofMaster, ofSlave release, durability string) {
	master, slave := newPair(t)
	start := func() *load {
		master.start(ofMaster, durability)
		slave.start(ofSlave, durability)
		return startLoadAt(t, pace{producers: 64}, master, slave)
	}
	start().finish()

	// The slave has each message before its acknowledgement, so it needs no time to catch up.
	l := start()
	l.advance()
	slave.kill()
	l.stop()
	storetest.Must(t, open(t, slave.dir, warmlog.Options{}).Close()) // a master's store shows its whole log
	l.wantAcknowledged(slave)
}
