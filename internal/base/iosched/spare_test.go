package iosched

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSpareDiskGivesItsBandwidthToReadsUntilASyncIsTooSlow(t *testing.T) {
	tooSlow := map[string]func(*Disk){
		"appends have waited":    func(d *Disk) { d.ObserveSlaveSync(30*time.Millisecond, false) },
		"the slave falls behind": func(d *Disk) { d.ObserveSlaveSync(300*time.Millisecond, true) },
	}
	for name, observe := range tooSlow {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := &model{device: volume(125), syncBytes: 16 * kib, syncSteps: 1, readBytes: mib}
				overtaken := func() outcome {
					m.disk.ObserveSlaveSync(30*time.Millisecond, true)
					return m.run(spareTime/2, 2)
				}
				if o := overtaken(); o.ofLeft < 0.95 || len(o.syncs) > 50 {
					t.Errorf("a spare disk makes %d syncs, and reads get %.2f of the rest", len(o.syncs), o.ofLeft)
				}
				observe(&m.disk)
				if o := overtaken(); o.p99() > 3*minTurnTime {
					t.Errorf("after a sync that was too slow, syncs take %v", o.p99())
				}
				time.Sleep(neededTime)
				if overtaken(); !m.disk.IsSpare() {
					t.Error("the disk does not become spare again")
				}
			})
		})
	}
}
