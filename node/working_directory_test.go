package node_test

import (
	"os"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/node"
)

func TestNodeStaysInItsDirectoryAfterChdir(t *testing.T) {
	first, second := t.TempDir(), t.TempDir()
	t.Chdir(first)
	bubble.RunAlone(t, func(t *testing.T) {
		o := node.Options{ClientAddress: "a", Store: warmlog.Options{SegmentSize: 1 << 16}}
		bubble.Connect(t, &o.Replication)
		n, err := node.Open(t.Context(), "data", o)
		storetest.Must(t, err)
		defer n.Close()
		storetest.Must(t, n.Ready(t.Context()))
		storetest.Must(t, os.Chdir(second))
		time.Sleep(time.Minute)
		storetest.Append(t, n.Store(), "orders", 0, 0, 600)
		storetest.Must(t, n.Store().Health())
		storetest.Must(t, n.Close())
		if strays, err := os.ReadDir(second); err != nil || len(strays) > 0 || n.Store().Dir() != "data" {
			t.Errorf("the store in %q has created %v in the new working directory (%v)", n.Store().Dir(), strays, err)
		}
	})
}
