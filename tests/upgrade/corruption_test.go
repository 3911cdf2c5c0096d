package upgrade_test

import (
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testproc"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// A slave of release 0.2 cannot store corrupt records. It copies the log once the master has repaired it.
func TestReleasesCopyRepairedLog(t *testing.T) {
	t.Parallel()
	eachRelease(t, copyRepairedLog)
}

func copyRepairedLog(t *testing.T, old release) {
	tool := old.tool(t)
	start := func(o replication.Options) (*warmlog.Store, *replication.Node) {
		s := storetest.Create(t, t.TempDir(), warmlog.Options{Role: getmessage.Slave})
		node, err := replication.Start(s, o)
		storetest.Must(t, err)
		t.Cleanup(func() { storetest.Must(t, node.Close()) })
		return s, node
	}
	s, master := start(replication.Options{Name: "master", Listen: "127.0.0.1:0"})
	waitfor.Call(t, "the master", master.Ready)
	storetest.Append(t, s, "orders", 0, 0, 50)
	awaitCopies := func(want int) {
		waitfor.Equal(t, "slaves with the log", want, func() int {
			st := master.Status()
			lacks := func(one replication.Slave) bool { return one.Written == nil || *one.Written < st.Written }
			return len(slices.DeleteFunc(st.Slaves, lacks))
		})
	}
	start(replication.Options{Name: "intact", Master: replication.At(master.Address().String())})
	awaitCopies(1)
	storetest.Flip(t, filepath.Join(s.Dir(), "commitlog", layout.FileName(0)), 100, 0)

	slave := exec.Command(tool, "replicate", "--from", master.Address().String(), "--dir", t.TempDir())
	defer testproc.Launch(t, slave).Kill()
	awaitCopies(2)
}
