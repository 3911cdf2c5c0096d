package retention

import (
	"testing"
	"time"
)

func TestDeletionsWithoutGainPauseLongerEachTime(t *testing.T) {
	const disk, free = 10_000, 500
	at := time.UnixMilli(now)
	g := gain{deleted: disk/sampleShare - 1}
	if g.isDue(disk) {
		t.Error("a verdict is due before the sample is complete")
	}
	g.deleted++
	for _, pause := range []time.Duration{time.Second, 4 * time.Second, 16 * time.Second} {
		if !g.isDue(disk) {
			t.Fatalf("no verdict is due: %+v", g)
		}
		g.judge(free, at)
		if g.obstacle(free, at.Add(pause-1)) == nil || g.obstacle(free, at.Add(pause)) != nil {
			t.Errorf("deletions pause until %v, want %v", g.until.Sub(at), pause)
		}
		g.deleted = 40 // a single segment
	}
	g.judge(free, at)
	if err := g.obstacle(free+40, at); err != nil || g != (gain{}) {
		t.Errorf("the pause outlasts the release of the blocks: %+v", g)
	}
}
