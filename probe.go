package warmlog

import (
	"cmp"
	"context"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/private"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/health"
)

// An append is the usual way to learn that a store cannot take one. But a master to which no producer sends must report
// that, too, and let another node lead. And an append to a deleted file even succeeds. So the store probes for each
// lasting reason, and records it where a refused append would: see [health.Monitor.Refusal].

// probeInterval is the time between probes. On a sound disk with space, one takes about a dozen system calls, of which
// none writes or syncs.
const probeInterval = time.Second

// probeLoop probes the store until ctx ends.
func (s *Store) probeLoop(ctx context.Context) {
	syncs := health.SyncWatch{Monitor: s.health, MaxUnsynced: cmp.Or(s.options.MaxUnsynced, -1)}
	if s.options.Durability == Flushed {
		syncs.MaxUnsynced = 0
	}
	tick := time.NewTicker(probeInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		syncs.Check()
		s.probeFiles()
		s.probeSpace(ctx)
	}
}

// probeFiles stops appends until the store is reopened if its disk has failed, or if the next Open would not find
// them: the directory, commitlog, the newest segment, lock or warmlog/state was deleted, moved, replaced or unmounted.
// The messages since the last probe are then only in those files, and at the slaves. Older segments, queues and the
// index do not count: new messages are safe without them. A device that hangs shows only at the next write.
func (s *Store) probeFiles() {
	if s.appender.Failed() != nil {
		return
	}
	log := private.Of(s.appender)
	// The log may have a disk of its own. The abort file stands for that of the other two, because it has no lock.
	if err := cmp.Or(s.lock.CheckPlace(), s.state.CheckPlace(), layout.CheckDisk(s.paths.Abort())); err != nil {
		log.Fail(err)
		return
	}
	log.CheckFiles()
}

// probeSpace sets the conditions that a small append of a producer would set now.
func (s *Store) probeSpace(ctx context.Context) {
	// A change of the role can wait for a disk that hangs. The other probes must go on during that wait.
	s.unlessAlone(func() {
		if s.health.Failure() == nil {
			s.health.ProbeRoom(s.Role() == getmessage.Master)
			_ = s.work.Probe(ctx) // the conditions stay as they are, and retention reports the error
		}
	})
}
