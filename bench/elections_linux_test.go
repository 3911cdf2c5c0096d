package bench

import (
	"context"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/testing/backlog"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/raftlease"
)

var electionsTime = flag.Duration("elections.time", 30*time.Second, "duration of the load in each row of Elections")

const (
	electionsLog    = 1 << 30 // bytes that retention keeps at each node
	electionsVolume = 4 << 30 // usable bytes of each volume

	// electionsSettle lets the master's voter take the lead of the voters, which is a change that no load has caused.
	electionsSettle = 5 * time.Second
)

// BenchmarkElections counts the elections among three healthy nodes with a voter each, while 64 writers append as
// fast as they can. Each one is needless: the load has kept the master from renewing its term in time. It also counts
// the changes of the in-sync set and of the voters' leader, which are just as needless.
//
// The nodes first rest for 5 s, in which the master's voter takes the lead. In the rows "disk" they share the temporary
// directory, and in the rows "volume" each has a cloud volume. max-renewal-ms is the longest call of Renew: the closer
// it is to the 1.5 s of a term, the more likely is an election. max-pause-ms is the longest time for which a writer had
// no acknowledgement. A slave that leaves the in-sync set and returns counts twice. Retention keeps 1 GiB at each node,
// so a run of any length takes about 6 GiB of the temporary directory, or 12 GiB of memory for the volumes.
func BenchmarkElections(b *testing.B) {
	for _, row := range []replicatedRow{
		{name: "disk/Written"},
		{name: "disk/Flushed", flushed: true},
		{name: "volume/Written", disk: boundedVolume},
		{name: "volume/Flushed", disk: boundedVolume, flushed: true},
	} {
		row.nodes, row.writers = 3, 64
		row.retention = warmlog.Retention{MaxBytes: electionsLog, Interval: time.Second}
		b.Run(row.name, func(b *testing.B) {
			backlog.ReportMediansOf(b, 1, func() backlog.Figures { return row.countElections(b) })
		})
	}
}

// boundedVolume returns a cloud volume. It takes memory for each block that was ever written, and ext4 moves on to new
// blocks although retention frees old ones. So a file that is never written occupies most of the blocks.
func boundedVolume(b *testing.B) string {
	v := disktest.NewVolume(b)
	usage, err := fsutil.DiskUsage(v.Dir)
	check(b, err)
	f, err := os.Create(filepath.Join(v.Dir, "unused"))
	check(b, err)
	check(b, fsutil.Allocate(f, 0, usage.All-usage.Used-electionsVolume))
	check(b, f.Close())
	v.Limit(b, backlog.BasicNeighbours.Disk)
	return v.Dir
}

func (r replicatedRow) countElections(b *testing.B) backlog.Figures {
	var voters []*raftlease.Lease
	var renewals longest
	var sets setChanges
	r.lease = func(b *testing.B, dirs []string) (wrapped []replication.Lease, stop func()) {
		leases, stop := leaseOfVoters(b, dirs)
		for _, l := range leases {
			voter := l.(*raftlease.Lease)
			voters, wrapped = append(voters, voter), append(wrapped, timedLease{voter, &renewals, &sets})
		}
		return wrapped, stop
	}
	c := r.openNodes(b)
	defer c.close()
	time.Sleep(scaled(electionsSettle))
	before := lastEpoch(b, voters[0])
	renewals.take()
	sets.take()

	length := scaled(*electionsTime)
	ctx, cancel := context.WithTimeout(b.Context(), length)
	defer cancel()
	var running sync.WaitGroup
	var changes int
	running.Go(func() { changes = countLeaderChanges(ctx, voters[0]) })
	writers := make([]tirelessWriter, r.writers)
	for w := range writers {
		running.Go(func() { writers[w].run(ctx, c, r.producer(w)) })
	}
	running.Wait()

	f := backlog.Figures{
		"elections":      float64(lastEpoch(b, voters[0]) - before),
		"set-changes":    float64(sets.take()),
		"voter-changes":  float64(changes),
		"max-renewal-ms": renewals.take().Seconds() * 1e3,
	}
	for _, w := range writers {
		f["msg/s"] += float64(w.acknowledged) / length.Seconds()
		f["failed"] += float64(w.failed)
		f["max-pause-ms"] = max(f["max-pause-ms"], w.pause.Seconds()*1e3)
	}
	if i := slices.IndexFunc(writers, func(w tirelessWriter) bool { return w.failed > 0 }); i >= 0 {
		b.Log("an append has failed:", writers[i].firstError)
	}
	return f
}

// lastEpoch returns the epoch of the latest master.
func lastEpoch(b *testing.B, l replication.Lease) (epoch int64) {
	waitfor.Success(b, "the state of the lease", func() error {
		c, err := l.Watch(b.Context(), 0)
		epoch = c.Epoch
		return err
	})
	return epoch
}

// countLeaderChanges asks for the voters' leader until ctx ends, and returns how often another voter had become it.
func countLeaderChanges(ctx context.Context, l *raftlease.Lease) (changes int) {
	for last := ""; ctx.Err() == nil; time.Sleep(250 * time.Millisecond) {
		voters, _ := l.Voters(ctx) // the next answer shows a change, too
		if i := slices.IndexFunc(voters, func(v raftlease.Voter) bool { return v.Leads }); i >= 0 {
			if last != "" && last != voters[i].ID {
				changes++
			}
			last = voters[i].ID
		}
	}
	return changes
}

// tirelessWriter appends without pauses, and tries the next node after an error.
type tirelessWriter struct {
	acknowledged, failed int
	firstError           error
	pause                time.Duration // the longest time without an acknowledgement
}

func (w *tirelessWriter) run(ctx context.Context, c *replicatedNodes, next func() *message.Message) {
	for master, last := 0, time.Now(); ctx.Err() == nil; {
		_, err := c.all[master].Append(ctx, next())
		now := time.Now()
		w.pause = max(w.pause, now.Sub(last))
		switch {
		case err == nil:
			w.acknowledged++
			last = now
		case errors.Is(err, warmlog.ErrNoSpace):
			c.b.Error("a full disk is a reason for an election, so the run does not count:", err)
			return
		case ctx.Err() == nil:
			if w.failed++; w.failed == 1 {
				w.firstError = err
			}
			master = (master + 1) % len(c.all)
			time.Sleep(10 * time.Millisecond)
		}
	}
}

// timedLease measures renewals. Their duration shows how close the load has come to causing an election. It
// also notes each in-sync set, because a poll would miss a slave that leaves the set and returns at once.
type timedLease struct {
	*raftlease.Lease
	renewals *longest
	sets     *setChanges
}

func (l timedLease) Renew(ctx context.Context, t replication.Term) (renewed replication.Term, err error) {
	l.renewals.add(timed(func() { renewed, err = l.Lease.Renew(ctx, t) }))
	return renewed, err
}

func (l timedLease) SetInSync(ctx context.Context, t replication.Term, nodes []replication.Member) error {
	l.sets.add(nodes) // A call that fails may have changed the set, too.
	return l.Lease.SetInSync(ctx, t, nodes)
}

// setChanges counts the in-sync sets that have other nodes than the set before them.
type setChanges struct {
	mu    sync.Mutex
	last  []string // the sorted IDs; guarded by mu
	count int      // guarded by mu
}

func (s *setChanges) add(nodes []replication.Member) {
	var ids []string
	for _, n := range nodes {
		ids = append(ids, n.ID)
	}
	slices.Sort(ids)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Equal(ids, s.last) {
		s.last = ids
		s.count++
	}
}

// take returns the number of changes since its last call.
func (s *setChanges) take() (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n, s.count = s.count, 0
	return n
}

// longest is the maximum of durations.
type longest struct {
	mu    sync.Mutex
	value time.Duration // guarded by mu
}

func (l *longest) add(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.value = max(l.value, d)
}

// take returns the maximum since its last call.
func (l *longest) take() (d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	d, l.value = l.value, 0
	return d
}
