package clients

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/broker/internal/quota"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/index"
)

// Pulls selects the waiting pulls of a group: those of one queue, or all if Topic is empty.
type Pulls struct {
	Group, Topic string
	Queue        int32
}

// Includes reports whether a pull is selected.
func (p Pulls) Includes(group, topic string, queue int32) bool {
	return group == p.Group && (p.Topic == "" || topic == p.Topic && queue == p.Queue)
}

// A Waker owns the waiting pulls of one connection.
type Waker interface {
	// Wake serves the selected pulls now, because their answers may have changed.
	Wake(Pulls)
}

// Consumers contains the members and subscriptions of consumer groups. Source: ConsumerManager.
type Consumers struct {
	Limit quota.Limit
	// IsQuiet reports whether the members of a group are not notified of changes of its members and subscriptions. It
	// may be nil.
	IsQuiet func(group string) bool
	changes atomic.Int64

	mu     sync.Mutex                // guards the following fields
	groups map[string]*consumerGroup // each has at least one member
	bytes  int                       // approximate memory

	byConn  index.Sets[*remoting.Conn, membership]
	byTopic index.Sets[string, string] // the groups with a subscription
}

// membership identifies a member.
type membership struct{ group, id string }

type consumerGroup struct {
	consumeType, messageModel, consumeFrom string
	subscriptions                          map[string]Subscription // by topic
	members                                map[string]*member      // by client id
}

type member struct {
	Client
	waker Waker
}

func (m *member) charge() quota.Charge {
	return quota.Charge{Owner: m.owner, Amount: memberBytes + len(m.ID)}
}

// NewConsumers returns an empty registry that uses up to maxBytes of memory.
func NewConsumers(maxBytes int) *Consumers {
	return &Consumers{Limit: quota.TableLimit("consumers", maxBytes), groups: map[string]*consumerGroup{}}
}

// Bytes returns the memory that counts for Limit.
func (c *Consumers) Bytes() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes
}

// Changes returns a counter that grows when members or subscriptions change.
func (c *Consumers) Changes() int64 { return c.changes.Load() }

// Update stores a heartbeat. It wakes the pulls of groups whose filter has changed, and makes the members rebalance
// their queues if necessary. Members and subscriptions without room are omitted, and result in an error.
func (c *Consumers) Update(beat *Heartbeat, r *remoting.Request, waker Waker) error {
	result := c.store(beat, r, waker)
	for _, group := range result.refiltered {
		c.Wake(Pulls{Group: group})
	}
	if result.rebalance {
		c.changes.Add(1)
		for _, data := range beat.ConsumerDataSet {
			c.notifyOfChange(data.GroupName)
		}
	}
	return result.err
}

// outcome collects the effects of one heartbeat.
type outcome struct {
	rebalance  bool
	refiltered []string // groups with another expression for a topic
	err        error
}

func (c *Consumers) store(beat *Heartbeat, r *remoting.Request, waker Waker) (result outcome) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range beat.ConsumerDataSet {
		c.joinLocked(&beat.ConsumerDataSet[i], &member{senderOf(beat, r), waker}, beat.WithoutSub, &result)
	}
	return result
}

// joinLocked adds a member with its subscriptions to a group, or renews them.
func (c *Consumers) joinLocked(data *ConsumerData, m *member, withoutSub bool, result *outcome) {
	g := c.groups[data.GroupName]
	if g == nil {
		g = &consumerGroup{subscriptions: map[string]Subscription{}, members: map[string]*member{}}
	}
	old := g.members[m.ID]
	var replaced quota.Charge
	if old != nil {
		replaced = old.charge()
	}
	if !c.reserveLocked(replaced, m.charge(), result) {
		return
	}
	c.groups[data.GroupName] = g
	g.consumeType = data.ConsumeType
	g.messageModel = data.MessageModel
	g.consumeFrom = data.ConsumeFromWhere
	g.members[m.ID] = m
	if old == nil || old.Conn != m.Conn {
		if old != nil {
			c.byConn.Remove(old.Conn, membership{data.GroupName, m.ID})
		}
		c.byConn.Add(m.Conn, membership{data.GroupName, m.ID})
		result.rebalance = result.rebalance || data.MessageModel != Broadcasting
	}
	if withoutSub {
		for topic, s := range g.subscriptions {
			s.lastSeen = m.LastSeen
			g.subscriptions[topic] = s
		}
		return
	}
	for _, s := range data.SubscriptionDataSet {
		s.lastSeen, s.owner = m.LastSeen, m.owner
		c.subscribeLocked(data.GroupName, s, result)
	}
	if len(g.members) == 1 { // no other member needs the subscriptions that this heartbeat lacks
		c.expireSubscriptionsLocked(data.GroupName, m.LastSeen)
	}
}

// subscribeLocked stores a subscription if it is newer than the known one and there is room. Otherwise it renews the
// known one.
func (c *Consumers) subscribeLocked(group string, s Subscription, result *outcome) {
	all := c.groups[group].subscriptions
	known, exists := all[s.Topic]
	if !exists {
		if c.reserveLocked(quota.Charge{}, s.charge(), result) {
			all[s.Topic] = s
			c.byTopic.Add(s.Topic, group)
			result.rebalance = true
		}
		return
	}
	if s.SubVersion <= known.SubVersion || !c.reserveLocked(known.charge(), s.charge(), result) {
		known.lastSeen = s.lastSeen
		all[s.Topic] = known
		return
	}
	all[s.Topic] = s
	if s.Expression() != known.Expression() {
		result.refiltered = append(result.refiltered, group)
		result.rebalance = true
	}
}

// reserveLocked replaces the memory of an entry. If the limit is reached, it sets result.err and returns false.
func (c *Consumers) reserveLocked(old, entry quota.Charge, result *outcome) bool {
	if err := c.Limit.Replace(old, entry, c.bytes); err != nil {
		result.err = err
		return false
	}
	c.bytes += entry.Amount - old.Amount
	return true
}

func (c *Consumers) releaseLocked(entry quota.Charge) {
	c.Limit.Release(entry)
	c.bytes -= entry.Amount
}

// Wake calls the Waker of each member of a group.
func (c *Consumers) Wake(pulls Pulls) {
	var wakers []Waker
	c.mu.Lock()
	for _, m := range c.membersLocked(pulls.Group) {
		wakers = append(wakers, m.waker)
	}
	c.mu.Unlock()
	for _, w := range wakers {
		w.Wake(pulls)
	}
}

// notifyOfChange is NotifyMembers, unless the group is quiet. Its members then rebalance at their own intervals.
func (c *Consumers) notifyOfChange(group string) {
	if c.IsQuiet == nil || !c.IsQuiet(group) {
		c.NotifyMembers(group)
	}
}

// NotifyMembers makes the members of a group rebalance their queues.
func (c *Consumers) NotifyMembers(group string) {
	cmd := &remoting.Command{Code: remoting.NotifyConsumerIDsChanged, Version: remoting.Version}
	cmd.Fields.Set("consumerGroup", group)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.membersLocked(group) {
		_ = m.Conn.SendOneWay(cmd) // fails if the member has left
	}
}

// membersLocked returns the members of a group by id, or nil if the group is unknown.
func (c *Consumers) membersLocked(group string) map[string]*member {
	if g := c.groups[group]; g != nil {
		return g.members
	}
	return nil
}

// Unregister removes a client from one group.
func (c *Consumers) Unregister(group, id string) {
	c.remove(func() []membership { return []membership{{group, id}} })
}

// RemoveConn removes the client of a connection from all groups.
func (c *Consumers) RemoveConn(conn *remoting.Conn) {
	c.remove(func() []membership { return slices.Collect(maps.Keys(c.byConn[conn])) })
}

// Expire removes the members and subscriptions that no heartbeat has renewed.
func (c *Consumers) Expire(now time.Time) {
	c.remove(func() (silent []membership) {
		for name, g := range c.groups {
			for id, m := range g.members {
				if m.isSilent(now) {
					silent = append(silent, membership{name, id})
				}
			}
		}
		return silent
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	for name := range c.groups {
		c.expireSubscriptionsLocked(name, now.Add(-clientTimeout))
	}
}

// expireSubscriptionsLocked removes the subscriptions of a group whose last heartbeat was before a time.
func (c *Consumers) expireSubscriptionsLocked(group string, before time.Time) {
	all := c.groups[group].subscriptions
	for topic, s := range all {
		if s.lastSeen.Before(before) {
			delete(all, topic)
			c.releaseLocked(s.charge())
			c.byTopic.Remove(topic, group)
		}
	}
}

// remove removes the members that list returns with mu held, and notifies the others of their groups.
func (c *Consumers) remove(list func() []membership) {
	changed := map[string]bool{}
	c.mu.Lock()
	for _, which := range list() {
		if c.leaveLocked(which) {
			changed[which.group] = true
		}
	}
	c.mu.Unlock()
	c.changes.Add(int64(len(changed)))
	for name := range changed {
		c.notifyOfChange(name)
	}
}

// leaveLocked removes a member, and its group if it was the last one. It reports whether the member existed.
func (c *Consumers) leaveLocked(which membership) bool {
	m := c.membersLocked(which.group)[which.id]
	if m == nil {
		return false
	}
	g := c.groups[which.group]
	delete(g.members, which.id)
	c.releaseLocked(m.charge())
	c.byConn.Remove(m.Conn, which)
	if len(g.members) == 0 {
		for topic, s := range g.subscriptions {
			c.releaseLocked(s.charge())
			c.byTopic.Remove(topic, which.group)
		}
		delete(c.groups, which.group)
	}
	return true
}
