package replication

import (
	"testing"
	"testing/synctest"

	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// A log that contains the tail of another one replaces the epochs of that log, so the tail must prove something.
func TestOnlyTheBytesAtTheEndOfALogProveItsHistory(t *testing.T) {
	t.Parallel()
	n := startNode(t, openEmpty(t), Options{})
	waitfor.Call(t, "the master", n.Ready)
	for n.log.Ends().Written <= n.store.SegmentSize() {
		_, err := n.store.Append(t.Context(), storetest.Message("orders", 0, 0, 1000))
		storetest.Must(t, err)
	}
	ends := n.log.Ends()
	tail := n.tail(ends)
	if !n.contains(tail, ends.Written) {
		t.Fatalf("the log does not contain its own tail %+v", tail)
	}
	if n.contains(tail, ends.Written+1) {
		t.Error("a range below the end of the other log counts")
	}

	empty := &logRange{From: ends.Written, To: ends.Written}
	var err error
	empty.MAC, err = empty.mac(n.log, nil)
	storetest.Must(t, err)
	if n.contains(empty, ends.Written) {
		t.Error("an empty range counts")
	}
	ends.Written = n.store.SegmentSize()
	if blank := n.tail(ends); blank != nil {
		t.Errorf("the end of a segment has the tail %+v", blank)
	}
}

// The epochs of a master describe its records. A tail would cost both nodes a read of up to 8 MiB for each connection.
func TestLogInTheEpochOfAnotherNodeHasNoTail(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		master := masterWithRecords(t)
		end := master.log.Ends().Written
		records := make([]byte, end)
		_, err := master.log.ReadRaw(0, records)
		storetest.Must(t, err)
		n, l, _ := connectEmptySlave(t)
		discardFrames(l)
		w := ofMaster(welcome{Epochs: master.state.get().Epochs, StartOver: true, End: end})
		storetest.Must(t, l.sendJSON(kindWelcome, w))
		storetest.Must(t, l.send(logFrame(0, end, records)))
		waitfor.Equal(t, "the end of the copy", end, func() int64 { return n.log.Ends().Written })
		if tail := n.tail(n.log.Ends()); tail != nil {
			t.Errorf("the slave offers the tail %+v", tail)
		}
	})
}
