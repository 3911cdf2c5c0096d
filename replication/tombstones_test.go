package replication_test

import (
	"bytes"
	"fmt"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/replication"
)

func TestEachTombstoneIsSentOnce(t *testing.T) {
	bubble(t, func(t *testing.T) {
		master := start(t, t.TempDir(), masterOptions(replication.Options{}))
		var mu sync.Mutex
		var sent []byte
		p := newProxy(t, master.node.Address().String(), always(faults{down: func(_ int64, b []byte) (int, event) {
			mu.Lock()
			defer mu.Unlock()
			sent = append(sent, b...)
			return len(b), goOn
		}}))
		slave := start(t, t.TempDir(), through(p, "slave"))
		const topics = 5
		for i := range topics {
			topic := fmt.Sprint("replies-", i)
			_, err := master.store.Append(t.Context(), storetest.Message(topic, 0, 0, 10))
			must(t, err)
			caughtUp(t, slave, master)
			must(t, master.store.DeleteQueue(t.Context(), topic, 0))
		}
		master.fill(0, 1)
		caughtUp(t, slave, master)
		mu.Lock()
		defer mu.Unlock()
		if n, has := bytes.Count(sent, []byte(`"position"`)), slave.store.Deletions(); n != topics || len(has) != n {
			t.Errorf("%d tombstones were sent for %d deletions; the slave has %v", n, topics, has)
		}
	})
}
