package upgrade_test

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// Release 0.6 does not know the backlog cache, so it could replace records without deleting their copies.
func TestBacklogCacheIsDroppedAfterTheLastReleaseHasWritten(t *testing.T) {
	t.Parallel()
	const horizon, messages = 64 << 10, 3000
	// The cache needs plenty of space, whatever the machine has.
	tool, dir := lastRelease.tool(t), filepath.Join(disktest.New(t, 64), "store")
	var o warmlog.Options
	o.Memory.Bytes, parts.SetupOf(&o).MinHorizon = horizon, horizon
	o.Retention.Readers = storetest.StuckAt("orders", 0, map[string]int64{"billing": 0})
	s := storetest.Create(t, dir, o)
	for i := range int64(messages) {
		m := storetest.Message("clicks", 0, i-i/10-1, 100)
		if i%10 == 0 {
			m = storetest.Message("orders", 0, i/10, 100)
		}
		_, err := s.Append(t.Context(), m)
		storetest.Must(t, err)
	}
	storetest.Must(t, s.Dispatch(t.Context()))
	parts.Of(s).BacklogCache.Step(t.Context())
	// cachedAfter returns the bytes of the cache that a restart has kept.
	cachedAfter := func(command ...string) int64 {
		storetest.Must(t, s.Close())
		run := exec.CommandContext(t.Context(), tool, command...)
		run.Stdin = strings.NewReader("more\n")
		if out, err := run.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v: %s", command, err, out)
		}
		s = storetest.Create(t, dir, o)
		st := s.Stats().Cold
		return st.CacheBytes - st.CacheWrittenBytes
	}
	if cachedAfter("verify", dir) <= 0 {
		t.Error("a reader has cost the cache")
	}
	if kept := cachedAfter("append", dir, "--topic", "other"); kept > 0 {
		t.Errorf("%d bytes were kept", kept)
	}
	storetest.Whole(t, s, "orders", 0, messages/10)
}
