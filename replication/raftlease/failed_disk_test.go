package raftlease

import (
	"fmt"
	"syscall"
	"testing"
	"time"
)

// failedFile is on a disk that refuses all writes.
type failedFile struct{ stateFile }

func (failedFile) Write(*saved) error { return syscall.EIO }

// The disk of the master also has its voter, which leads the others and cannot store the release.
func TestMasterWithAFailedDiskIsReplacedWithoutATimeout(t *testing.T) {
	for _, voters := range []int{3, 5} {
		t.Run(fmt.Sprint(voters), func(t *testing.T) {
			eachPhase(t, func(t *testing.T, phase time.Duration) {
				withMaster(t, voters, func(t *testing.T, r *rig, master *host, k *renewal) {
					time.Sleep(phase)
					k.stop()
					master.wrapFile(func(f stateFile) stateFile { return failedFile{f} })
					defer master.wrapFile(func(f stateFile) stateFile { return f.(failedFile).stateFile })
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
