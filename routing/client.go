package routing

import (
	"maps"
	"slices"
	"sync"
)

// Queue identifies a queue of a topic. Broker is the name that a master and its slaves share.
type Queue struct {
	Topic, Broker string
	ID            int32
}

// Table stores for each queue the id of the broker that a client pulls from. The zero value is ready to use. All
// methods may be called concurrently. Source: PullAPIWrapper.
type Table struct {
	mu  sync.Mutex
	ids map[Queue]int64 // guarded by mu
}

// Answered stores the broker id of an answer to a pull. Answers with other codes than success, not found, retry
// immediately and offset moved are ignored: see [Table.Failed].
func (t *Table) Answered(q Queue, a Answer) {
	switch a.Code {
	case Success, PullNotFound, PullRetryImmediately, PullOffsetMoved:
	default:
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ids == nil {
		t.ids = map[Queue]int64{}
	}
	t.ids[q] = a.Broker
}

// Failed reports that a broker answered with an error, or not at all. The next pull goes to the master. RocketMQ's
// clients do not do that: they stay with a slave that refuses them. For the same behaviour, do not call Failed.
func (t *Table) Failed(q Queue, id int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ids[q] == id {
		delete(t.ids, q)
	}
}

// Forget removes a queue that the client no longer reads.
func (t *Table) Forget(q Queue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.ids, q)
}

// Target returns the id of the broker to pull a queue from. This is the master until an answer names another broker. If
// forced is not negative, it wins: it is the choice of the client's user (defaultBrokerId with connectBrokerByUser).
// Source: PullAPIWrapper.recalculatePullFromWhichNode.
func (t *Table) Target(q Queue, forced int64) int64 {
	if forced >= 0 {
		return forced
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.ids[q] // 0, the master, if there is no entry
}

// Choice is a broker that a request is sent to.
type Choice struct {
	ID      int64
	Address string
}

// Slave reports whether the broker is a slave. A pull from a slave must not commit progress: the client clears the bit
// 0x1 (FLAG_COMMIT_OFFSET) of sysFlag.
func (c Choice) Slave() bool { return c.ID != MasterID }

// Find chooses one of the brokers in a route, given by id. It returns the first that exists:
//
//   - the broker with the given id;
//   - if id is a slave's, the broker with the next id;
//   - unless only is set, the broker with the lowest id. RocketMQ's clients take the first one of a hash map.
//
// If there is none, clients request the route from the name service again, and retry once. RocketMQ's clients use these
// arguments:
//
//	request                             id               only
//	pull                                [Table.Target]   false
//	update of progress                  master           false
//	query of progress                   master           true; false after the route was requested again
//	send, queue locks, bounds           master           true
//
// Source: MQClientInstance.findBrokerAddressInSubscribe.
func Find(addresses map[int64]string, id int64, only bool) (c Choice, ok bool) {
	for _, one := range []int64{id, id + 1} {
		if a := addresses[one]; a != "" {
			return Choice{one, a}, true
		}
		if id == MasterID {
			break
		}
	}
	if only {
		return c, false
	}
	for _, one := range slices.Sorted(maps.Keys(addresses)) {
		if addresses[one] != "" {
			return Choice{one, addresses[one]}, true
		}
	}
	return c, false
}
