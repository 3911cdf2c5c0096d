package node_test

import (
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/bubble"
)

func TestEmptySlaveWithPausedRetentionCopiesTheWholeLog(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, smallSegments)
		slave.close()
		master.fillOther(10)
		slave.dir = t.TempDir()
		slave.options.Store.Retention = warmlog.Retention{MaxBytes: 2 * smallSegment, Interval: forever}
		slave.options.Store.PauseRetention = true
		slave.open().follows(master)
		if begin := slave.Store().Stats().Min; begin != 0 {
			t.Errorf("the slave has copied the log from %d on", begin)
		}
	})
}
