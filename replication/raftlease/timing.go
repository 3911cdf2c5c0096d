package raftlease

import "time"

const (
	// tick is the interval in which a voter looks at its term, its members and its group.
	tick = 100 * time.Millisecond

	// minPace keeps the heartbeats of a short TTL from failing on a busy machine.
	minPace = 2 * time.Second
	// minDiskPace keeps a short TTL from turning a stall of the disks into a fail-over.
	minDiskPace = 4 * time.Second
	// maxPace keeps a very long TTL from delaying each election of the voters by minutes.
	maxPace = time.Minute
)

// pace is the TTL from which a voter derives its timeouts. So a longer TTL lets the voters work on
// slower disks: a sync may take about a twenty-fifth of it.
type pace time.Duration

func paceOf(ttl time.Duration) pace { return pace(min(max(ttl, minPace), maxPace)) }

// disk is the base of the timeouts that include syncs. A heartbeat needs none: see inbox.heartbeat.
func (p pace) disk() time.Duration { return max(time.Duration(p), minDiskPace) }

// heartbeat is the silence after which a voter stops following its leader. It notices that within three times as long,
// so that the voters have a new leader well before a term ends.
func (p pace) heartbeat() time.Duration { return time.Duration(p) / 8 }

// election is the least duration of an election, which needs up to six syncs in a row.
func (p pace) election() time.Duration { return p.disk() / 4 }

// stall is the duration of a write from which on the disk counts as failed.
func (p pace) stall() time.Duration { return p.disk() * 3 / 8 }

// request limits a request of Raft. The voter that gets it may have to sync several times.
func (p pace) request() time.Duration { return p.disk() * 5 / 4 }

// grace is how long the leader must see a term near its end without a renewal, before it ends it. After an election
// among the voters, or a pause of the process, the holder thus has time to get its renewal through.
func (p pace) grace() time.Duration { return p.disk() * 7 / 40 }

func (v *voter) pace() pace { return paceOf(time.Duration(v.ttl.Load())) }

// findTTL updates the longest TTL in use. An arbiter has the default in its options, so it also counts that of the last
// master, and those of the other voters. The caller holds switching.
func (v *voter) findTTL(seen view) {
	ttl := max(v.o.TTL, v.storage.lease().TTL)
	for _, other := range seen {
		if other.card != nil {
			ttl = max(ttl, other.card.TTL)
		}
	}
	v.ttl.Store(int64(ttl))
}
