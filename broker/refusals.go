package broker

import (
	"hash/maphash"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
)

// pullID identifies a pull. A client that repeats a pull sends the same one.
type pullID struct {
	client       netip.AddrPort
	group, topic string
	queue        int32
	offset       int64
}

// pullIDOf identifies a request that may be invalid.
func pullIDOf(r *remoting.Request) pullID {
	h := protocol.Header{Fields: r.Fields}
	return pullID{
		client: addrPortOf(r.Conn().RemoteAddr()),
		group:  h.String("consumerGroup"),
		topic:  h.String("topic"),
		queue:  h.Int32("queueId"),
		offset: h.Int64("queueOffset"),
	}
}

// consumerKey is a hash of the host, group and topic of a consumer, which is the same at all brokers. Without the host,
// a client without any permission could keep the consumers of other machines away from a slave.
type consumerKey uint64

func (id pullID) consumer() consumerKey {
	host := id.client.Addr().As16()
	text := append(make([]byte, 0, 256), host[:]...)
	text = append(text, id.group...)
	text = append(text, 0)
	text = append(text, id.topic...)
	return consumerKey(xxhash.Sum64(text))
}

// recentPulls is a set of pulls in constant memory. A new pull may displace an older one.
type recentPulls [4096]atomic.Uint64

var pullSeed = maphash.MakeSeed()

// add adds a pull, and reports whether it is new.
func (r *recentPulls) add(id pullID) bool {
	hash := maphash.Comparable(pullSeed, id)
	return r[hash%uint64(len(r))].Swap(hash) != hash
}

func (r *recentPulls) has(id pullID) bool {
	hash := maphash.Comparable(pullSeed, id)
	return r[hash%uint64(len(r))].Load() == hash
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
func (r *refusals) add(id pullID, d time.Duration) bool {
	key := id.consumer()
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.all[key]; known || len(r.all) >= maxRefusals {
		return false
	}
	if r.all == nil {
		r.all = map[consumerKey]refusal{}
	}
	r.all[key] = refusal{id.queue, time.Now().Add(d)}
	return true
}

// remove removes the consumer of a served pull if the same queue was refused, and reports whether it did.
func (r *refusals) remove(id pullID) bool {
	key := id.consumer()
	r.mu.Lock()
	defer r.mu.Unlock()
	if refused, known := r.all[key]; !known || refused.queue != id.queue {
		return false
	}
	delete(r.all, key)
	return true
}

func (r *refusals) has(key consumerKey) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, known := r.all[key]
	return known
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
