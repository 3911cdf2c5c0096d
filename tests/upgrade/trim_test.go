package upgrade_test

import (
	"bytes"
	"os/exec"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// Releases up to 0.3 show the trimmed messages that the log still has. The trim applies again afterwards.
func TestReleasesOpenATrimmedStore(t *testing.T) {
	t.Parallel()
	eachRelease(t, func(t *testing.T, old release) {
		tool, dir, o := old.tool(t), t.TempDir(), storetest.ManualRetention(warmlog.Options{SegmentSize: 16 << 10})
		s := storetest.Create(t, dir, o)
		end := storetest.Append(t, s, "orders", 0, 0, 300)
		storetest.Must(t, s.Trim(t.Context(), "orders", 0, end-2))
		gone, err := s.Retain(t.Context())
		if err != nil || len(gone) == 0 {
			t.Fatalf("%d segments were deleted: %v", len(gone), err)
		}
		storetest.Must(t, s.Close())

		add := exec.CommandContext(t.Context(), tool, "append", dir, "--topic", "orders")
		add.Stdin = strings.NewReader("later\n")
		storetest.Must(t, add.Run())
		old.run(t, "verify", dir)
		if n := bytes.Count(old.run(t, "cat", "--json", "--topic", "orders", dir), []byte("\n")); n < 3 {
			t.Errorf("the release prints %d messages", n)
		}

		s = storetest.Create(t, dir, o)
		low, high, err := s.QueueBounds(t.Context(), "orders", 0)
		if low != end-2 || high != end+1 || err != nil {
			t.Errorf("the queue has %d to %d, want %d to %d: %v", low, high, end-2, end+1, err)
		}
	})
}
