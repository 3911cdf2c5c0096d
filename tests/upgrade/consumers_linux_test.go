package upgrade_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/testing/nodeproc"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	embedded "github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/schedule"
)

var (
	keyWindow = warmlog.Deduplication{Window: time.Hour, MaxBytes: 1 << 20}

	// leftOffsets are the offsets in the orders that leaveConsumers leaves.
	leftOffsets = map[string]int64{"billing": 12, "audit": 7, "filter": 5, "rewound": 2}
	// leftHolders have taken one order each. The longest name fills several rows of the journal.
	leftHolders = []string{"ann", strings.Repeat("bob", 85), "", "ann"}
)

func ordersCommit(group string, from, to int64) *warmlog.Commit {
	return &warmlog.Commit{Topic: "orders", Group: group, From: from, To: to}
}

// leaveConsumers lets an embedded node of a release store commits, results, batch keys and holders.
func leaveConsumers(t *testing.T, r release, f fixture) {
	config := embeddedConfig(t)
	config.Dir, config.Deduplication = f.dir(), keyWindow
	p := r.embed(t, config)
	at := func(group string, offset int64) nodeproc.Place {
		return nodeproc.Place{Topic: "orders", Group: group, Offset: offset}
	}
	put := func(o warmlog.PutOptions, topic string, messages int) {
		ms := slices.Repeat([]nodeproc.Message{{Topic: topic, Body: topic}}, messages)
		answer, err := p.Put(nodeproc.Put{Options: o, Messages: ms})
		if err != nil || answer.Moved != nil || answer.Error != "" {
			t.Fatalf("put with %+v: %+v, %v", o, answer, err)
		}
	}
	appendOrders(t, p)

	// A reset and a deletion save the file of the offsets. The first record must not undo them.
	storetest.Must(t, errors.Join(
		p.Commit(at("billing", 3)), p.Commit(at("rewound", 9)), p.Commit(at("gone", 4)), p.FlushOffsets(),
		p.Reset(at("rewound", 2)), p.DeleteGroup("gone"),
	))
	// Until Close, these offsets are only in the log.
	storetest.Must(t, errors.Join(p.Commit(at("audit", 7)), p.FlushOffsets()))
	put(warmlog.PutOptions{Commit: ordersCommit("billing", 3, 10)}, "invoices", 2)
	put(warmlog.PutOptions{Commit: ordersCommit("billing", 10, 12), UniqueKey: "results"}, "invoices", 2)
	put(warmlog.PutOptions{Commit: ordersCommit("filter", 0, 5)}, "", 0)

	put(warmlog.PutOptions{UniqueKey: "batch"}, "payments", 3)
	put(warmlog.PutOptions{}, "payments", 1)
	for _, holder := range leftHolders {
		storetest.Must(t, p.Take(at("workers", 0), holder))
	}
	if f.isKilled() {
		p.Kill()
	} else {
		p.Close()
	}
}

// continueConsumers checks that a node shows all that leaveConsumers has left, and that its consumers can go on.
func continueConsumers(t *testing.T, f fixture) {
	saved, err := os.ReadFile(f.Offsets())
	storetest.Must(t, err)
	if bytes.Contains(saved, []byte("audit")) == f.isKilled() {
		t.Fatalf("only the killed store should need its records of commits, but its file has %s", saved)
	}
	for range 2 { // Close saves the offsets
		n, workers := openConsumers(t, f)
		wantMessages(t, n.Store(), f.messages)
		wantLeftOffsets(t, n)
		wantDuplicates(t, n, "batch", "payments", 0, 1, 2)
		wantDuplicates(t, n, "results", "invoices", 2, 3)
		pendingOf(t, workers, leftHolders)
		storetest.Must(t, n.Close())
	}

	n, workers := openConsumers(t, f)
	invoice := &message.Message{Topic: "invoices"}
	var moved *warmlog.MovedError
	_, err = n.Put(t.Context(), warmlog.PutOptions{Commit: ordersCommit("billing", 3, 10)}, invoice)
	if !errors.As(err, &moved) || moved.Offset != 12 {
		t.Errorf("results that the release has stored are put again: %v", err)
	}
	placed, err := n.Put(t.Context(), warmlog.PutOptions{Commit: ordersCommit("billing", 12, 13)}, invoice)
	if err != nil || placed[0].QueueOffset != 4 {
		t.Errorf("the next result is at %+v: %v", placed, err)
	}

	pending := pendingOf(t, workers, leftHolders)
	var b group.Batch
	defer b.Release()
	storetest.Must(t, workers.TakeFrom(t.Context(), group.Request{Topic: "orders", Max: 1, Holder: "ann"}, &b))
	if len(b.Leases) != 1 || b.Leases[0].Offset != int64(len(pending)) || b.Leases[0].Token != pending[0].Token {
		t.Errorf("the holder of %+v takes %+v", pending[0], b.Leases)
	}
	storetest.Must(t, workers.Ack(t.Context(), pending...))
}

// openConsumers opens a node and its work queue, with a clock that continues at the newest message.
func openConsumers(t *testing.T, f fixture) (*embedded.Node, *group.Group) {
	o := warmlog.Options{Clock: f.clock(time.Minute), Deduplication: keyWindow, LockWait: time.Minute}
	n, err := embedded.Open(t.Context(), f.dir(), embedded.Options{Store: o})
	storetest.Must(t, err)
	t.Cleanup(func() { _ = n.Close() }) // the test closes it if it checks the error
	scheduler, err := schedule.Open(n.Store(), schedule.Options{})
	storetest.Must(t, err)
	workers, err := group.Open(scheduler, "workers", group.Options{})
	storetest.Must(t, err)
	return n, workers
}

func wantLeftOffsets(t *testing.T, n *embedded.Node) {
	t.Helper()
	got := map[string]int64{}
	for _, group := range append(slices.Collect(maps.Keys(leftOffsets)), "gone") {
		offset, found, err := n.Offset(t.Context(), "orders", group, 0)
		storetest.Must(t, err)
		if found {
			got[group] = offset
		}
	}
	if !maps.Equal(got, leftOffsets) {
		t.Errorf("the offsets are %v, want %v", got, leftOffsets)
	}
}

// wantDuplicates checks that the key of a batch is taken by the messages at some offsets.
func wantDuplicates(t *testing.T, n *embedded.Node, key, topic string, want ...int64) {
	t.Helper()
	placed, err := n.Put(t.Context(), warmlog.PutOptions{UniqueKey: key}, &message.Message{Topic: topic})
	isOriginal := func(p warmlog.Appended, offset int64) bool { return p.Duplicate && p.QueueOffset == offset }
	if err != nil || !slices.EqualFunc(placed, want, isOriginal) {
		t.Errorf("a batch with the key %s is at %+v, want duplicates at %v: %v", key, placed, want, err)
	}
}

// pendingOf returns the receipts of a work queue, which must be those of some holders.
func pendingOf(t *testing.T, workers *group.Group, holders []string) (pending []group.Lease) {
	t.Helper()
	for lease, err := range workers.Pending(t.Context(), "orders", 0, group.First) {
		storetest.Must(t, err)
		pending = append(pending, lease)
	}
	if !slices.EqualFunc(pending, holders, func(l group.Lease, holder string) bool { return l.Holder == holder }) {
		t.Fatalf("the receipts are %#v, want the holders %q", pending, holders)
	}
	return pending
}

func TestCommitsKeysAndHoldersAreContinued(t *testing.T) {
	t.Parallel()
	eachStore(t, "*-consumers*", continueConsumers)
}

// The tool reads the records of commits without a node.
func TestLagsShowTheCommitsOfReleases(t *testing.T) {
	t.Parallel()
	eachStore(t, "*-consumers*", func(t *testing.T, f fixture) {
		lags := today.run(t, "lags", f.dir(), "--json")
		for group, offset := range leftOffsets {
			want := fmt.Appendf(nil, `{"group":%q,"topic":"orders","lag":%d,`, group, 30-offset)
			if !bytes.Contains(lags, want) {
				t.Errorf("lags prints %s, want %s", lags, want)
			}
		}
	})
}

// Release 0.4 reads no records of commits and no names of holders. The older records must not undo what it has done.
func TestChangesOfRelease04OutlastOlderCommits(t *testing.T) {
	t.Parallel()
	f := unpack(t, "51f4e1b-returned")
	for range 2 { // Close saves the offsets
		n, workers := openConsumers(t, f)
		for group, offset := range map[string]int64{"billing": 3, "audit": 25, "filter": 0, "rewound": 2} {
			wantOffset(t, n, "orders", group, offset)
		}
		pendingOf(t, workers, append([]string{""}, leftHolders[1:]...)) // it has popped the first order again
		storetest.Must(t, n.Close())
	}
}
