package replication_test

import (
	"encoding/binary"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/replication"
)

// countingAcks returns a fault that counts the acknowledgements of a slave.
func countingAcks(count *atomic.Int64) fault {
	const kindAck = 6
	var rest []byte
	skip := len("\x80warmlog")
	return func(_ int64, b []byte) (int, event) {
		n := min(skip, len(b))
		rest, skip = append(rest, b[n:]...), skip-n
		for len(rest) >= 16 {
			size := 16 + int(binary.BigEndian.Uint32(rest[8:]))
			if size > len(rest) {
				break
			}
			if rest[12] == kindAck {
				count.Add(1)
			}
			rest = rest[size:]
		}
		return len(b), goOn
	}
}

// No append waits for a slave that is below the high watermark. Without heartbeats, it still reports its progress.
func TestFramesOfCopyShareAcknowledgements(t *testing.T) {
	bubble(t, func(t *testing.T) {
		master := start(t, t.TempDir(), masterOptions(replication.Options{DeadAfter: time.Hour}))
		awaitReady(t, master)
		for off := range int64(80) { // a segment and a frame for each
			_, err := master.store.Append(t.Context(), storetest.Message("orders", 0, off, segmentSize*3/4))
			must(t, err)
		}
		var acks atomic.Int64
		p := newProxy(t, master.node.Address().String(), once(faults{up: countingAcks(&acks)}))
		o := replication.Options{Name: "slave", Master: replication.At(p.address()), DeadAfter: time.Hour}
		caughtUp(t, start(t, t.TempDir(), o), master)
		time.Sleep(10 * latency)
		if s := master.node.Status(); !s.Slaves[0].Complete {
			t.Errorf("the end of the copy was not acknowledged: %v", status(s))
		}
		if n := acks.Load(); n < 5 || n > 8 {
			t.Errorf("%d acknowledgements of 5 MiB", n)
		}
	})
}
