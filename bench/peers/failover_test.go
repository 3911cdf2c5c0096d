package main

import (
	"os"
	"syscall"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	becomeReplica()
	os.Exit(m.Run())
}

func TestAnotherReplicaLeadsAfterASignal(t *testing.T) {
	// Neither subject can notice a kill within a second. A shorter pause would be that between two ordinary appends.
	for signal, atLeast := range map[os.Signal]time.Duration{syscall.SIGKILL: time.Second, syscall.SIGTERM: 0} {
		for _, s := range subjects {
			if s.openReplica == nil {
				continue
			}
			t.Run(s.name+" "+signal.String(), func(t *testing.T) {
				t.Parallel()
				b := bench{dir: t.TempDir()}
				times, err := b.pause(signal)(s)
				if err != nil || len(times) != 1 || time.Duration(times[0]) < atLeast {
					t.Errorf("pauses of %v ns, error %v", times, err)
				}
			})
		}
	}
}
