package checkpoint

import (
	"testing"

	"github.com/warmlog/warmlog/internal/base/iosched"
)

// The last step bounds the log that Open reads after a crash.
func TestCheckpointHurriesBeforeItWritesAtOnce(t *testing.T) {
	for grown, want := range map[int64]iosched.Urgency{
		-1: iosched.InTurns, 16 << 20: iosched.InTurns, 64 << 20: iosched.Hurried, 128 << 20: iosched.Overdue,
	} {
		if got := urgencyAfter(grown); got != want {
			t.Errorf("urgency %d after %d bytes, want %d", got, grown, want)
		}
	}
}
