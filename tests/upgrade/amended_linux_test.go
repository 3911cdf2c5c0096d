package upgrade_test

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

const (
	largeTableRows = 200 // of a long topic: too many to rewrite their table at each change
	trimmedBelow   = 7
)

var (
	keptTopic, deletedTopic = storetest.LongTopic("k"), storetest.LongTopic("d")

	amendment     = regexp.MustCompile(`"amendments":"[0-9a-f]+\|`)
	extendedTable = regexp.MustCompile(`^warmq(al|so)2`)
)

// leaveAmended lets a release trim a queue and change its large tables. It kills the broker, because Close rewrites
// those tables.
func leaveAmended(t *testing.T, r release, f fixture) {
	n := newNode(t, f.dir())
	var lines bytes.Buffer
	for id := range largeTableRows {
		fmt.Fprintf(&lines, `{"topic":%q,"queue":%d}`+"\n", keptTopic, id)
		fmt.Fprintf(&lines, `{"topic":%q,"queue":%d}`+"\n", deletedTopic, id)
	}
	for i := range trimmedBelow + 3 {
		fmt.Fprintf(&lines, `{"topic":"orders","body":"%d"}`+"\n"+`{"topic":"gone"}`+"\n", i)
	}
	r.feed(t, &lines, "append", n.dir, "--json", "--segment-size=65536", "--queue-file-size=400")
	r.run(t, "trim", n.dir, "--topic", "orders", "--below", itoa(trimmedBelow))

	n.start(r, anyDiskUse)
	c := n.client()
	for _, topic := range []string{deletedTopic, "gone"} {
		c.retry(request(remoting.DeleteTopicInBroker, "", fields{"topic": topic}))
	}
	// The first checkpoints write whole tables, and only a new message causes a further one.
	var last []byte
	waitfor.State(t, "an extended queue table", func() (string, bool) {
		tables := queueTables(layout.Store(n.dir))
		if hasExtended(tables) {
			return "", true
		}
		if now := slices.Concat(tables...); !bytes.Equal(now, last) {
			last = now
			c.retry(send("Late", 0, "late", nil))
		}
		return fmt.Sprintf("%.8q", tables), false
	})
	n.kill()
}

func queueTables(s layout.Store) (tables [][]byte) {
	for n := range 2 {
		table, _ := os.ReadFile(s.QueueTable(n)) // it may not exist
		tables = append(tables, table)
	}
	return tables
}

func hasExtended(tables [][]byte) bool { return slices.ContainsFunc(tables, extendedTable.Match) }

// continueAmended checks that a store has all that leaveAmended has left, and that its trim and deletions apply.
func continueAmended(t *testing.T, f fixture) {
	tombstones, err := os.ReadFile(f.Deleted())
	storetest.Must(t, err)
	if !amendment.Match(tombstones) || !hasExtended(queueTables(f.Store)) {
		t.Fatal("the store lacks amended tombstones or an extended queue table")
	}
	for range 2 { // Close rewrites the tables
		s := open(t, f.dir(), warmlog.Options{})
		wantMessages(t, s, f.messages)
		low, high, err := s.QueueBounds(t.Context(), "orders", 0)
		if low != trimmedBelow || high != trimmedBelow+3 || err != nil {
			t.Errorf("the trimmed queue has %d to %d: %v", low, high, err)
		}
		queues := map[string]int{}
		for _, q := range s.Queues() {
			queues[q.Topic]++
		}
		if queues[keptTopic] != largeTableRows || queues[deletedTopic] != 0 || queues["gone"] != 0 {
			t.Errorf("the numbers of queues are %v", queues)
		}
		storetest.Must(t, s.Close())
	}
}

func TestTrimsAndAmendedTablesAreContinued(t *testing.T) {
	t.Parallel()
	eachStore(t, "*-amended", continueAmended)
}
