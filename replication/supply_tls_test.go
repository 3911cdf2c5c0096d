package replication_test

import (
	"testing"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	embedded "github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
)

// The master accepts no connection without a certificate: see TestTLS.
func TestRecordsAreFetchedOverTLS(t *testing.T) {
	t.Parallel()
	ours := newAuthority(t)
	open := func(name string, r replication.Options) *embedded.Node {
		r.TLS = ours.node()
		o := embedded.Options{ClientAddress: name, Replication: r}
		o.Store.SegmentSize, o.Store.Policy, o.Store.Memory.Bytes = 1<<20, getmessage.Distance, 4096
		n, err := embedded.Open(t.Context(), t.TempDir(), o)
		must(t, err)
		t.Cleanup(func() { must(t, n.Close()) })
		return n
	}
	master := open("master", replication.Options{Listen: "127.0.0.1:0"})
	open("slave", replication.Options{Master: replication.At(master.Replication().Address().String())})
	waitfor.Call(t, "the master", master.Ready)
	storetest.Append(t, master.Store(), "orders", 0, 0, 200)
	var b getmessage.Batch
	defer b.Release()
	waitfor.True(t, "a fetched batch", func() bool {
		must(t, master.Store().Get(t.Context(), &getmessage.Request{Topic: "orders"}, &b))
		return b.Decision.Fetched
	})
	must(t, storetest.Check(&b.Records()[0], "orders", 0, 0))
}
