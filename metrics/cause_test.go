package metrics

import (
	"testing"

	"github.com/warmlog/warmlog/internal/node/router"
)

func TestEachVerdictHasACause(t *testing.T) {
	for r := router.NoPulls; r <= router.OwnDisk; r++ {
		if isVerdict := r != router.NoPulls && r != router.Unreported; (causeOf(r) != byNothing) != isVerdict {
			t.Errorf("%v is decided by %q", r, causeOf(r))
		}
	}
}
