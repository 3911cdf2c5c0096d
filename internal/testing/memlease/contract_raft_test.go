package memlease_test

import (
	"os"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/raftlease"
)

// voters are three voters on the loopback interface. The nodes of the contract use them without a voter of their own,
// so that they outlast a stop.
type voters struct {
	t               *testing.T
	addresses, dirs []string
	running         []*raftlease.Lease
}

func startVoters(t *testing.T) service {
	v := &voters{t: t}
	for range 3 {
		v.addresses, v.dirs = append(v.addresses, testport.Address(t)), append(v.dirs, t.TempDir())
	}
	t.Cleanup(v.stop)
	v.restart()
	return service{open: v.open, stop: v.stop, restart: v.restart, wipe: v.wipe}
}

func (v *voters) open(ttl time.Duration) replication.Lease {
	l, err := raftlease.Open(raftlease.Options{Voters: v.addresses, TTL: ttl})
	want(v.t, "Open", err, nil)
	v.t.Cleanup(func() { _ = l.Close() })
	return l
}

func (v *voters) restart() {
	for i, address := range v.addresses {
		testport.AwaitClosed(v.t, address)
		l, err := raftlease.Open(raftlease.Options{Voters: v.addresses, Listen: address, Dir: v.dirs[i]})
		want(v.t, "Open of a voter", err, nil)
		v.running = append(v.running, l)
	}
	waitfor.Success(v.t, "the voters have a leader", func() error {
		_, err := v.running[0].Watch(v.t.Context(), 0)
		return err
	})
}

func (v *voters) stop() {
	for _, l := range v.running {
		want(v.t, "Close of a voter", l.Close(), nil)
	}
	v.running = nil
}

func (v *voters) wipe() {
	for _, dir := range v.dirs {
		want(v.t, "RemoveAll", os.RemoveAll(dir), nil)
	}
}

func TestVotersKeepContract(t *testing.T) { checkContract(t, startVoters) }
