package raftlease

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/memnet"
)

func TestWarningsOfRaftAreLoggedOnceAMinute(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		if r.log.Count("level=WARN") > 0 {
			t.Error("an ordinary start has warnings")
		}
		r.isolate(r.except(r.leader())[0], memnet.Reset)
		time.Sleep(150 * time.Second)
		if n := r.log.Count("Election timeout reached"); n != 3 || r.log.Count("omitted=") == 0 {
			t.Errorf("the warning about elections has %d lines", n)
		}
	})
}
