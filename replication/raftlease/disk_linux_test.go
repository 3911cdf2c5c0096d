package raftlease

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/long"
)

func TestVotersWorkOnAFullDisk(t *testing.T) {
	long.Slow(t)
	disktest.EachSlow(t, func(t *testing.T, kind disktest.Kind) {
		disk := kind.New(t, 16)
		inBubble(t, 3, func(t *testing.T, r *rig) {
			for _, h := range r.hosts {
				h.dir = filepath.Join(disk, h.ip.String())
			}
			r.start(r.hosts...)
			r.awaitMembers(r.hosts...)
			for _, h := range r.hosts {
				disktest.Fill(t, disk)
				id := h.id()
				h.stop()
				disktest.Fill(t, disk)
				r.start(h)
				disktest.Fill(t, disk)
				term := h.lead("a", "b")
				for range 40 { // enough for a snapshot
					_, err := h.Renew(t.Context(), term)
					must(t, err)
				}
				must(t, h.Release(t.Context(), term))
				time.Sleep(3 * time.Second)
				if r.awaitMembers(r.hosts...); h.id() != id {
					t.Fatal("a voter has lost its state")
				}
			}
			r.hosts[0].wantSet(3, "a", "b")
		})
	})
}
