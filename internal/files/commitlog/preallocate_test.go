package commitlog

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSpaceIsAllocatedDuringASyncOnlyIfLittleIsLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, err := Open(t.TempDir(), Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		a, err := l.OpenAppender(0, 0, 0, AppendOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer a.Close()
		// The appends are slow, so that the lead is minReserved. leadOfAllocation returns the space that was left
		// when the next allocation happened.
		const size = 1 << 20
		leadOfAllocation := func() int64 {
			for before := a.mu.cur.reserved.Load(); ; {
				appendBody(t, a, size)
				time.Sleep(time.Second)
				if a.mu.cur.reserved.Load() > before {
					return before - a.End()
				}
			}
		}
		appendBody(t, a, size)
		for a.End() < minReserved {
			leadOfAllocation()
		}
		if lead := leadOfAllocation(); lead < minReserved-2*size {
			t.Errorf("without a sync, %d bytes were left", lead)
		}
		if leader, err := a.joinRound(t.Context()); !leader {
			t.Fatal("no round has begun:", err)
		}
		defer a.endRound()
		if lead := leadOfAllocation(); lead > minReserved/leadInSync || lead < size {
			t.Errorf("during a sync, %d bytes were left", lead)
		}
	})
}
