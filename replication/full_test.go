package replication

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// With the keep point of its master, a slave may delete accepted work whose copies it has not received.
func TestOnlyAFullSlaveGetsTheKeepPointOfItsMaster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := masterWithRecords(t)
		for isFull, want := range map[bool]int64{false: 0, true: n.log.Ends().Visible} {
			if w, err := n.place(&hello{Purpose: toFollow, Full: isFull}); err != nil || w.KeepPoint != want {
				t.Errorf("full: %v; the slave gets the keep point %d, want %d: %v", isFull, w.KeepPoint, want, err)
			}
		}
	})
}

// The slave never acknowledges the document.
func TestRecordsWaitForDocumentsOnlyAtAFullSlave(t *testing.T) {
	t.Parallel()
	for name, isFull := range map[string]bool{"full": true, "with space": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := masterWithRecords(t)
				storetest.Must(t, n.ShareDocument(Document{Name: "topics", Version: 1, Data: []byte("{}")}))
				l, nonce, _, err := sayHello(t, n, func(h *hello) { h.Full = isFull })
				storetest.Must(t, err)
				began := time.Now()
				proveEmptyLog(t, n, l, nonce)
				storetest.Must(t, l.send(ack{}.frame()))
				for hasRecords := false; !hasRecords; {
					k, b, err := l.in.next()
					storetest.Must(t, err)
					hasRecords = k == kindLog && len(b) > logHeadSize
				}
				if waited := time.Since(began); (waited >= maxDocumentsFirst) != isFull {
					t.Errorf("the first record arrives after %v", waited)
				}
			})
		})
	}
}
