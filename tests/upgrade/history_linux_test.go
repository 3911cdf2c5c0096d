package upgrade_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/sources"
	"github.com/warmlog/warmlog/internal/testing/nodeproc"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// leaveHistory lets a slave of a release start over, and then keep messages that its master deletes. The store of the
// fixture is the slave's.
func leaveHistory(t *testing.T, r release, f fixture) {
	m := nodeproc.Config{Dir: f.path("master"), Listen: testport.Address(t), MaxBytes: 256 << 10}
	s := nodeproc.Config{Dir: f.dir(), Listen: testport.Address(t), Master: m.Listen}
	master, slave := r.embed(t, m), r.embed(t, s)
	master.AwaitLeading(slave)
	var count int64
	fillSegment := func() {
		storetest.Must(t, master.Append(nodeproc.Message{Topic: "orders", Body: strings.Repeat("x", 40<<10)}))
		count++
	}
	awaitCopy := func() {
		waitfor.Equal(t, "the copy", count, func() int64 {
			copied, _ := slave.Read("orders", 0) // it fails while the slave starts over
			return copied.End()
		})
	}
	awaitDeletion := func(segments int64) {
		waitfor.AtLeast(t, "retention", segments*64<<10, func() int64 {
			start, err := master.LogStart()
			storetest.Must(t, err)
			return start
		})
	}
	fillSegment()
	awaitCopy()
	slave.Close()
	for range 8 {
		fillSegment()
	}
	awaitDeletion(2)
	slave = r.embed(t, s)
	awaitCopy()
	for range 8 {
		fillSegment()
		awaitCopy()
	}
	awaitDeletion(10)
	waitfor.True(t, "the source", func() bool {
		status, err := master.Status()
		return err == nil && len(status.Sources) == 1
	})
	master.Close()
	slave.Close()
}

// continueHistory checks that the slave still knows its gap, and the master its source.
func continueHistory(t *testing.T, f fixture) {
	storetest.Must(t, open(t, f.dir(), warmlog.Options{}).Close())
	gaps, err := layout.ReadGaps(f.Store)
	if err != nil || len(gaps) == 0 || quarantined(t, f.Store) == 0 {
		t.Errorf("the gaps are %+v, and %d bytes are in quarantine: %v", gaps, quarantined(t, f.Store), err)
	}
	master := open(t, f.path("master"), warmlog.Options{ReadOnly: true})
	nodes := parts.Of(master).Queues.Sources().List()
	if !slices.ContainsFunc(nodes, func(n sources.Node) bool { return n.Standing == sources.Source }) {
		t.Errorf("none of %+v is a source", nodes)
	}
}

func TestGapsAndSourcesAreContinued(t *testing.T) {
	t.Parallel()
	eachStore(t, "*-history", continueHistory)
}
