package upgrade_test

import (
	"os"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

func TestTrimAtRunningBrokersOfTwoReleases(t *testing.T) {
	t.Parallel()
	bothWays(t, func(t *testing.T, ofMaster, ofSlave release) {
		master, slave := newMember(t, 0), newMember(t, 1)
		master.start(ofMaster)
		slave.start(ofSlave, "--master-ha", master.ha())
		master.client().retry(send("Orders", 0, "a", nil))
		today.run(t, "trim", "--broker", master.address(), "--topic", "Orders", "--all-queues", "--all")
		first := request(remoting.GetMinOffset, "", fields{"topic": "Orders", "queueId": "0"})
		slave.client().await(first, "offset", "1")
	})
}

// lastTrim is the only offset that leaveTrimmed leaves.
const lastTrim = 1031

// leaveTrimmed trims a queue so often that the file warmlog/floors sums the trims up, and then a few times more. The
// last trim frees most segments.
func leaveTrimmed(t *testing.T, r release, f fixture) {
	add := func(count int) {
		r.feed(t, strings.NewReader(strings.Repeat("order\n", count)), "append", f.dir(), "--topic", "orders",
			"--segment-size=16384", "--queue-file-size=2000")
	}
	trim := func(below int64) { r.run(t, "trim", f.dir(), "--topic", "orders", "--below", itoa(below)) }
	add(lastTrim - 1)
	for below := range int64(lastTrim - 5) {
		trim(below + 1)
	}
	add(2)
	trim(lastTrim)
}

func wantTrimmed(t *testing.T, s *warmlog.Store, end int64) {
	t.Helper()
	if low, high, err := s.QueueBounds(t.Context(), "orders", 0); low != lastTrim || high != end || err != nil {
		t.Errorf("the queue has %d to %d: %v", low, high, err)
	}
}

func TestTrimsAreContinuedWithAndWithoutTheirSummary(t *testing.T) {
	t.Parallel()
	eachStore(t, "*-trimmed", func(t *testing.T, f fixture) {
		wantTrimmed(t, open(t, f.dir(), warmlog.Options{ReadOnly: true}), lastTrim+1)
		storetest.Must(t, os.Remove(f.Floors()))
		wantTrimmed(t, open(t, f.dir(), warmlog.Options{}), lastTrim+1)
	})
}

// Release 0.3 has shown the trimmed messages that the log still had, and has appended one.
func TestTrimAppliesAgainAfterRelease03(t *testing.T) {
	t.Parallel()
	wantTrimmed(t, open(t, unpack(t, "353cd65-returned").dir(), warmlog.Options{}), lastTrim+2)
}
