package store_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// The process dies after it has cut the log below its checkpoint. The mark of that truncation must not remove the
// records that are appended after the next Open.
func TestCompletedTruncationKeepsLaterRecords(t *testing.T) {
	h := newHistory(t, 90, 5)
	paths, whole := layout.Store(t.TempDir()), int64(len(h.raw))
	s := h.slave(t, string(paths), warmlog.Written, whole)
	must(t, s.Close())

	cut := h.ends[len(h.ends)-2]
	state, _, err := layout.OpenState(paths.State())
	must(t, err)
	must(t, state.Update(func(st *layout.State) { st.Truncating, st.TruncateTo = true, cut }))
	must(t, state.Close())
	must(t, layout.CreateAbort(paths.Abort()))
	last := filepath.Join(paths.CommitLog(), layout.FileName(cut-cut%replicaSegment))
	must(t, os.Truncate(last, cut%replicaSegment))
	must(t, os.Truncate(last, replicaSegment))

	options := replicaOptions(warmlog.Written, getmessage.Slave)
	s = storetest.Create(t, string(paths), options)
	h.check(t, s, cut)
	must(t, parts.Of(s).AppendRaw(t.Context(), cut, h.raw[cut:]))
	must(t, s.Close())
	h.check(t, storetest.Create(t, string(paths), options), whole)
}
