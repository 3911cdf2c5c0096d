package broker

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/replication"
)

// queueKey identifies a queue, as in RocketMQ's JSON.
type queueKey struct {
	BrokerName string `json:"brokerName"`
	QueueID    int32  `json:"queueId"`
	Topic      string `json:"topic"`
}

// locks are the queue locks of clients that consume in order. They are not persisted: clients renew them.
type locks struct {
	max    int         // number of locks
	unsent atomic.Bool // locks have changed since Broker.shareLocks

	mu     sync.Mutex
	groups map[string]map[queueKey]queueLock // by group; guarded by mu
	count  int                               // of all groups; guarded by mu
}

// lockBytes is the approximate memory of a lock.
const lockBytes = 200

type queueLock struct {
	client string
	until  time.Time
	source string // the document that it is from; empty: this broker has granted it
}

// lockTimeout is how long a lock lasts unless it is renewed. Source: RebalanceLockManager.
const lockTimeout = time.Minute

type lockRequest struct {
	ClientID      string     `json:"clientId"`
	ConsumerGroup string     `json:"consumerGroup"`
	MQSet         []queueKey `json:"mqSet"`
}

func parseLockRequest(r *remoting.Request) (body lockRequest, err error) {
	if err := protocol.Unmarshal(r.Body, &body); err != nil {
		return body, err
	}
	if len(body.ClientID) > maxClientID || !protocol.ValidGroup(body.ConsumerGroup) {
		return body, protocol.Refuse(remoting.InvalidParameter, "invalid name of client %.20q or group %.20q",
			body.ClientID, body.ConsumerGroup)
	}
	return body, nil
}

// lockQueues handles LOCK_BATCH_MQ. The answer has the queues that the client has locked.
func (b *Broker) lockQueues(r *remoting.Request, answer *remoting.Command) error {
	body, err := parseLockRequest(r)
	if err != nil {
		return err
	}
	body.MQSet = slices.DeleteFunc(body.MQSet, func(q queueKey) bool { return !protocol.ValidTopic(q.Topic) })
	answer.Body, err = json.Marshal(map[string][]queueKey{"lockOKMQSet": b.locks.lock(&body, time.Now())})
	return err
}

// lock locks queues for a client, or renews its locks. It returns those that the client has.
func (l *locks) lock(body *lockRequest, now time.Time) []queueKey {
	l.mu.Lock()
	defer l.mu.Unlock()
	locked := []queueKey{}
	for _, q := range body.MQSet {
		if l.grantLocked(body.ConsumerGroup, q.withoutBroker(), queueLock{client: body.ClientID, until: now.Add(lockTimeout)}, now) {
			locked = append(locked, q)
			l.unsent.Store(true)
		}
	}
	return locked
}

// grantLocked stores a lock, unless another client has the queue or the table is full.
func (l *locks) grantLocked(group string, q queueKey, lock queueLock, now time.Time) bool {
	old, exists := l.groups[group][q]
	if exists && old.client != lock.client && old.until.After(now) || !exists && l.count >= l.max {
		return false
	}
	if !exists {
		l.count++
	}
	if l.groups == nil {
		l.groups = map[string]map[queueKey]queueLock{}
	}
	if l.groups[group] == nil {
		l.groups[group] = map[queueKey]queueLock{}
	}
	l.groups[group][q] = lock
	return true
}

// consumesInOrder reports whether a group has locked a queue.
func (l *locks) consumesInOrder(group string) bool {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, o := range l.groups[group] {
		if o.until.After(now) {
			return true
		}
	}
	return false
}

// withoutBroker returns the key that locks are stored by: clients may use different names for this broker.
func (q queueKey) withoutBroker() queueKey { return queueKey{Topic: q.Topic, QueueID: q.QueueID} }

// expire removes locks that were not renewed.
func (l *locks) expire(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.removeLocked(func(o queueLock) bool { return !o.until.After(now) })
}

func (l *locks) removeLocked(matches func(queueLock) bool) {
	l.count = 0
	for group, all := range l.groups {
		maps.DeleteFunc(all, func(_ queueKey, o queueLock) bool { return matches(o) })
		if l.count += len(all); len(all) == 0 {
			delete(l.groups, group)
		}
	}
}

// unlockQueues handles UNLOCK_BATCH_MQ.
func (b *Broker) unlockQueues(r *remoting.Request, _ *remoting.Command) error {
	body, err := parseLockRequest(r)
	if err != nil {
		return err
	}
	b.locks.mu.Lock()
	defer b.locks.mu.Unlock()
	for _, q := range body.MQSet {
		group := b.locks.groups[body.ConsumerGroup]
		if held, ok := group[q.withoutBroker()]; ok && held.client == body.ClientID {
			delete(group, q.withoutBroker())
			b.locks.count--
			b.locks.unsent.Store(true)
		}
	}
	return nil
}

// docLocks is the document with the locks that a broker has granted. The name of its node follows. Consumers move
// between a master and its slave one by one. Without it, each of the two would give the same queue to another consumer.
const docLocks = "locks/"

// maxSharedLocks keeps that document within a frame.
const maxSharedLocks = 8 << 20 // bytes

type sharedLock struct {
	Group, Topic, Client string
	Queue                int32
	Until                int64 // ms since 1970
}

// shareLocks sends the locks to the other brokers with this name, if they have changed.
func (b *Broker) shareLocks() {
	if b.locks.unsent.Swap(false) {
		b.node.SetDocument(replication.Document{Name: docLocks + nodeName(b.o.ID), Data: b.locks.encode()})
	}
}

// encode returns a line of JSON for each lock that this broker has granted.
func (l *locks) encode() []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	var text bytes.Buffer
	lines := json.NewEncoder(&text)
	for group, all := range l.groups {
		for q, o := range all {
			if o.source == "" && text.Len() < maxSharedLocks {
				_ = lines.Encode(sharedLock{group, q.Topic, o.client, q.QueueID, o.until.UnixMilli()}) // cannot fail
			}
		}
	}
	return text.Bytes()
}

// merge replaces the locks that an earlier version of a document had. Of two locks of a queue the later one counts,
// unless this broker has granted the queue to another client.
func (l *locks) merge(d replication.Document, now time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.removeLocked(func(o queueLock) bool { return o.source == d.Name || !o.until.After(now) })
	for line := range bytes.Lines(d.Data) {
		var s sharedLock
		if err := json.Unmarshal(line, &s); err != nil {
			return err
		}
		q := queueKey{Topic: s.Topic, QueueID: s.Queue}
		until := now.Add(min(time.UnixMilli(s.Until).Sub(now), lockTimeout)) // the other clock may be ahead
		if until.After(now) && until.After(l.groups[s.Group][q].until) {
			if l.groups[s.Group][q].source != "" { // its client has released it at the other broker
				delete(l.groups[s.Group], q)
				l.count--
			}
			l.grantLocked(s.Group, q, queueLock{s.Client, until, d.Name}, now)
		}
	}
	return nil
}
