package replication_test

import (
	"bytes"
	"fmt"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/replication"
)

func TestTombstonesWithARecordAreNotSent(t *testing.T) { bubble(t, wantNoSentTombstones) }

func wantNoSentTombstones(t *testing.T) {
	var path faults
	master := start(t, t.TempDir(), masterOptions(replication.Options{}))
	var mu sync.Mutex
	var sent []byte
	path.down = func(_ int64, b []byte) (int, event) {
		mu.Lock()
		defer mu.Unlock()
		sent = append(sent, b...)
		return len(b), goOn
	}
	p := newProxy(t, master.node.Address().String(), always(path))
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
	n, has := bytes.Count(sent, []byte(`"position"`)), slave.store.Deletions()
	if n != 0 || len(has) != topics {
		t.Errorf("%d tombstones were sent for %d deletions; the slave has %v", n, topics, has)
	}
}
