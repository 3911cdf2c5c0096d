package router

import (
	"hash/maphash"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
)

// PullID identifies a pull. A client that repeats a pull sends the same one.
type PullID struct {
	Client       netip.AddrPort // zero: unknown
	Group, Topic string
	Queue        int32
	Offset       int64
}

// consumerKey is a hash of the host, group and topic of a consumer, which is the same at all nodes. Without the host,
// a client without any permission could keep the consumers of other machines away from a slave.
type consumerKey uint64

func (id PullID) consumer() consumerKey {
	host := id.Client.Addr().As16()
	text := append(make([]byte, 0, 256), host[:]...)
	text = append(text, id.Group...)
	text = append(text, 0)
	text = append(text, id.Topic...)
	return consumerKey(xxhash.Sum64(text))
}

// recentPulls is a set of pulls in constant memory. A new pull may displace an older one.
type recentPulls [4096]atomic.Uint64

var pullSeed = maphash.MakeSeed()

// add adds a pull, and reports whether it is new.
func (r *recentPulls) add(id PullID) bool {
	hash := maphash.Comparable(pullSeed, id)
	return r[hash%uint64(len(r))].Swap(hash) != hash
}

// toggle adds a new pull and returns true, or removes a known one.
func (r *recentPulls) toggle(id PullID) bool {
	hash := maphash.Comparable(pullSeed, id)
	return !r[hash%uint64(len(r))].CompareAndSwap(hash, 0) && r.add(id)
}

// maxRefusals limits the entries of refusals. A consumer without an entry is sent to the slave in vain, and returns.
const maxRefusals = 1024

// refusals are the consumers that a slave has recently failed to serve. The master does not send them there: every
// second pull would have no messages.
type refusals struct {
	mu  sync.Mutex
	all map[consumerKey]refusal // guarded by mu
}

type refusal struct {
	queue int32
	until time.Time
}

// add records a refused pull for a duration, and reports whether that has added a consumer.
func (r *refusals) add(id PullID, d time.Duration) bool {
	key := id.consumer()
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.all[key]; known || len(r.all) >= maxRefusals {
		return false
	}
	if r.all == nil {
		r.all = map[consumerKey]refusal{}
	}
	r.all[key] = refusal{id.Queue, time.Now().Add(d)}
	return true
}

// remove removes the consumer of a served pull if the same queue was refused, and reports whether it did.
func (r *refusals) remove(id PullID) bool {
	key := id.consumer()
	r.mu.Lock()
	defer r.mu.Unlock()
	if refused, known := r.all[key]; !known || refused.queue != id.Queue {
		return false
	}
	delete(r.all, key)
	return true
}

// expire removes old refusals, so that their consumers try the slave again.
func (r *refusals) expire(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.all, func(_ consumerKey, refused refusal) bool { return now.After(refused.until) })
}

// consumers returns the consumers in ascending order.
func (r *refusals) consumers() []consumerKey {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Sorted(maps.Keys(r.all))
}
