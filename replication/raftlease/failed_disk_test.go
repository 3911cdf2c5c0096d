package raftlease

import (
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// failedFile is on a disk that refuses all writes until it is repaired.
type failedFile struct {
	stateFile
	isRepaired *atomic.Bool
}

func (f failedFile) Write(content *saved) error {
	if !f.isRepaired.Load() {
		return syscall.EIO
	}
	return f.stateFile.Write(content)
}

// The disk of the master also has its voter, which leads the others and cannot store the release.
func TestMasterWithAFailedDiskIsReplacedWithoutATimeout(t *testing.T) {
	for _, voters := range []int{3, 5} {
		t.Run(fmt.Sprint(voters), func(t *testing.T) {
			eachPhase(t, func(t *testing.T, phase time.Duration) {
				withMaster(t, voters, func(t *testing.T, r *rig, master *host, k *renewal) {
					time.Sleep(phase)
					k.stop()
					var isRepaired atomic.Bool
					defer isRepaired.Store(true)
					master.wrapFile(func(f stateFile) stateFile { return failedFile{f, &isRepaired} })
					began := time.Now()
					must(t, master.Release(t.Context(), k.term))
					r.except(master)[0].succeed()
					if pause := time.Since(began); pause > paceOf(defaultTTL).heartbeat() {
						t.Errorf("the next master has the lease after %v", pause)
					}
				})
			})
		})
	}
}
