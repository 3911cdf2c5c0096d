package upgrade_test

import (
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/schedule"
)

// The names of holders are a kind of table that release 0.4 does not know.
func TestHoldersPassThroughRelease04(t *testing.T) {
	t.Parallel()
	n := newNode(t, t.TempDir())
	withGroup := func(use func(*group.Group)) {
		store, err := warmlog.Open(n.dir, warmlog.Options{})
		storetest.Must(t, err)
		defer func() { storetest.Must(t, store.Close()) }()
		scheduler, err := schedule.Open(store, schedule.Options{})
		storetest.Must(t, err)
		defer func() { storetest.Must(t, scheduler.Close()) }()
		g, err := group.Open(scheduler, "workers", group.Options{AckWait: time.Hour})
		storetest.Must(t, err)
		use(g)
	}
	n.start(release04, anyDiskUse, "--segment-size=65536")
	n.client().retry(send("Orders", 0, "0", nil))
	n.client().ask(send("Orders", 0, "1", nil))
	n.stop()
	withGroup(func(g *group.Group) {
		var b group.Batch
		defer b.Release()
		storetest.Must(t, g.TakeFrom(t.Context(), group.Request{Topic: "Orders", Max: 1, Holder: "ann"}, &b))
	})

	n.start(release04, anyDiskUse)
	if bodies, _ := popped(t, n.client().retry(pop())); !slices.Equal(bodies, []string{"1"}) {
		t.Errorf("release 0.4 pops %q", bodies)
	}
	n.stop()
	withGroup(func(g *group.Group) {
		var holders []string
		for lease, err := range g.Pending(t.Context(), "Orders", 0, group.First) {
			storetest.Must(t, err)
			holders = append(holders, lease.Holder)
		}
		if !slices.Equal(holders, []string{"ann", ""}) {
			t.Errorf("the holders are %q", holders)
		}
	})
}
