package broker

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
)

// heartbeatData is the body of a heartbeat. Source: HeartbeatData.
type heartbeatData struct {
	ClientID        string         `json:"clientID"`
	ConsumerDataSet []consumerData `json:"consumerDataSet"`
	ProducerDataSet []producerData `json:"producerDataSet"`
}

// consumerData describes a client as a member of a consumer group.
type consumerData struct {
	GroupName           string         `json:"groupName"`
	ConsumeType         string         `json:"consumeType"`
	MessageModel        string         `json:"messageModel"`
	ConsumeFromWhere    string         `json:"consumeFromWhere"`
	SubscriptionDataSet []subscription `json:"subscriptionDataSet"`
}

type subscription struct {
	Topic          string          `json:"topic"`
	SubString      string          `json:"subString"`
	ExpressionType string          `json:"expressionType"`
	ClassFilter    bool            `json:"classFilterMode"`
	TagsSet        json.RawMessage `json:"tagsSet"` // not decoded: clients encode sets in several ways
	CodeSet        json.RawMessage `json:"codeSet"`
	SubVersion     int64           `json:"subVersion"`

	lastSeen time.Time // last heartbeat with a subscription of this topic
}

// clients has the connected consumers, by their heartbeats.
type clients struct {
	changes  atomic.Int64 // incremented when members or subscriptions change
	maxBytes int

	mu     sync.Mutex
	groups map[string]*consumerGroup // guarded by mu
	bytes  int                       // approximate memory of all groups; guarded by mu
}

type consumerGroup struct {
	consumeType, messageModel, consumeFrom string
	subscriptions                          map[string]subscription // by topic
	members                                map[string]*groupMember // by client id
}

type groupMember struct {
	conn      *remoting.Conn
	longPolls *longPolls
	lastSeen  time.Time
	language  remoting.Language
	version   int32
}

const (
	// memberBytes is the approximate memory of a member besides its id, and of a subscription besides its text.
	memberBytes = 200
	// maxClientID is enough for an address, a process id, and the name of the instance.
	maxClientID = 1000
	// clientTimeout is how long a client may send no heartbeat. Source: ConsumerManager.
	clientTimeout = 2 * time.Minute
)

func (s *subscription) bytes() int {
	return memberBytes + len(s.Topic) + len(s.SubString) + len(s.ExpressionType) + len(s.TagsSet) + len(s.CodeSet)
}

// recount removes expired subscriptions and computes the memory of the others: update only adds to it.
func (c *clients) recount(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bytes = 0
	for _, g := range c.groups {
		g.expireSubscriptions(now.Add(-clientTimeout))
		for id := range g.members {
			c.bytes += memberBytes + len(id)
		}
		for _, s := range g.subscriptions {
			c.bytes += s.bytes()
		}
	}
}

// expireSubscriptions removes subscriptions that no heartbeat has had since a time.
func (g *consumerGroup) expireSubscriptions(since time.Time) {
	maps.DeleteFunc(g.subscriptions, func(_ string, s subscription) bool { return s.lastSeen.Before(since) })
}

// heartbeat handles HEART_BEAT. If the members or subscriptions of a group change, its members are notified. Source:
// ClientManageProcessor.
func (b *Broker) heartbeat(r *remoting.Request, answer *remoting.Command) error {
	var beat heartbeatData
	if err := protocol.Unmarshal(r.Body, &beat); err != nil {
		return err
	}
	if beat.ClientID == "" || len(beat.ClientID) > maxClientID {
		return protocol.Refuse(remoting.InvalidParameter, "invalid client id %.20q", beat.ClientID)
	}
	polls := longPollsOf(r.Conn())
	if polls.client != beat.ClientID { // a connection has only one client
		b.clients.remove(func(_, _ string, m *groupMember) bool { return m.conn == r.Conn() })
		polls.client = beat.ClientID
	}
	// RocketMQ ignores groups with invalid names, too. ConsumeType, MessageModel and ConsumeFromWhere are short
	// constants.
	beat.ConsumerDataSet = slices.DeleteFunc(beat.ConsumerDataSet, func(c consumerData) bool {
		if b.ctx.Err() != nil { // each new group saves the tables, and Close waits for this handler
			return true
		}
		_, err := b.tables.EnsureRetryTopic(c.GroupName)
		return err != nil || len(c.ConsumeType)+len(c.MessageModel)+len(c.ConsumeFromWhere) > memberBytes
	})
	if r.Language == remoting.Go && b.node.IsMaster() {
		b.markSQLGroups(&beat)
	}
	rebalance, changed, err := b.clients.update(&beat, r, polls)
	for _, group := range changed {
		b.clients.wake(group, func(*pullRequest) bool { return true })
	}
	if rebalance {
		for _, c := range beat.ConsumerDataSet {
			b.clients.notifyMembers(c.GroupName)
		}
	}
	answer.Fields.Set("IS_SUPPORT_HEART_BEAT_V2", "true")
	answer.Fields.Set("IS_SUB_CHANGE", "true")
	return cmp.Or(err, b.producers.update(&beat, r))
}

// update stores a heartbeat. It reports whether the members must rebalance their queues, and which groups have changed
// a subscription. If maxBytes is reached, it returns an error and keeps the earlier data.
func (c *clients) update(beat *heartbeatData, r *remoting.Request, polls *longPolls) (rebalance bool, changed []string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	reserve := func(bytes int) bool {
		if c.bytes+bytes > c.maxBytes {
			err = protocol.Refuse(remoting.SystemBusy, "too many clients and subscriptions: they use %d bytes", c.bytes)
			return false
		}
		c.bytes += bytes
		return true
	}
	if c.groups == nil {
		c.groups = map[string]*consumerGroup{}
	}
	for _, data := range beat.ConsumerDataSet {
		g := c.groups[data.GroupName]
		if g == nil {
			g = &consumerGroup{subscriptions: map[string]subscription{}, members: map[string]*groupMember{}}
		}
		member := g.members[beat.ClientID]
		if member == nil && !reserve(memberBytes+len(beat.ClientID)) {
			continue
		}
		c.groups[data.GroupName] = g
		g.consumeType, g.messageModel, g.consumeFrom = data.ConsumeType, data.MessageModel, data.ConsumeFromWhere
		if member == nil || member.conn != r.Conn() {
			rebalance = rebalance || data.MessageModel != "BROADCASTING"
		}
		now := time.Now()
		g.members[beat.ClientID] = &groupMember{r.Conn(), polls, now, r.Language, r.Version}
		for _, s := range data.SubscriptionDataSet {
			known, exists := g.subscriptions[s.Topic]
			added := s.bytes()
			if exists {
				added -= known.bytes()
			}
			if (!exists || s.SubVersion > known.SubVersion) && (added <= 0 || reserve(added)) {
				if exists && known.expression() != s.expression() {
					changed = append(changed, data.GroupName)
				}
				rebalance = rebalance || !exists || known.expression() != s.expression()
				known, exists = s, true
			}
			if exists {
				known.lastSeen = now
				g.subscriptions[s.Topic] = known
			}
		}
		if len(g.members) == 1 { // no other member needs the subscriptions that this heartbeat lacks
			g.expireSubscriptions(now)
		}
	}
	if rebalance {
		c.changes.Add(1)
	}
	return rebalance, changed, err
}

// wake serves waiting pulls of a group: see longPolls.wake.
func (c *clients) wake(group string, matches func(*pullRequest) bool) {
	var all []*longPolls
	c.mu.Lock()
	if g := c.groups[group]; g != nil {
		for _, m := range g.members {
			all = append(all, m.longPolls)
		}
	}
	c.mu.Unlock()
	for _, l := range all {
		l.wake(func(p *pullRequest) bool { return p.req.Group == group && matches(p) })
	}
}

// notifyMembers makes the members of a group rebalance their queues.
func (c *clients) notifyMembers(group string) {
	cmd := &remoting.Command{Code: remoting.NotifyConsumerIDsChanged, Version: remoting.Version}
	cmd.Fields.Set("consumerGroup", group)
	c.mu.Lock()
	defer c.mu.Unlock()
	if g := c.groups[group]; g != nil {
		for _, m := range g.members {
			_ = m.conn.SendOneWay(cmd) // fails if the member has left
		}
	}
}

// remove removes the matching members, and notifies the others of their groups.
func (c *clients) remove(matches func(group, id string, m *groupMember) bool) {
	var changed []string
	c.mu.Lock()
	for name, g := range c.groups {
		before := len(g.members)
		maps.DeleteFunc(g.members, func(id string, m *groupMember) bool { return matches(name, id, m) })
		if len(g.members) < before {
			changed = append(changed, name)
		}
		if len(g.members) == 0 {
			delete(c.groups, name)
		}
	}
	c.mu.Unlock()
	c.changes.Add(int64(len(changed)))
	for _, name := range changed {
		c.notifyMembers(name)
	}
}

// subscription returns the filter of a group for a topic, and its version, a time of the client's clock.
func (c *clients) subscription(group, topic string) (filter protocol.Expression, version int64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if g := c.groups[group]; g != nil {
		s, ok := g.subscriptions[topic]
		return s.expression(), s.SubVersion, ok
	}
	return protocol.Expression{}, 0, false
}

// ignores reports whether a group has subscriptions, but none of this topic.
func (c *clients) ignores(group, topic string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.groups[group]
	if g == nil || len(g.subscriptions) == 0 {
		return false
	}
	_, subscribed := g.subscriptions[topic]
	return !subscribed
}

// groupsReading returns the groups with a subscription of a topic, each with its ConsumeFromWhere. Groups that
// broadcast are omitted: their clients store progress themselves.
func (c *clients) groupsReading(topic string) map[string]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := map[string]string{}
	for name, g := range c.groups {
		if _, subscribed := g.subscriptions[topic]; subscribed && g.messageModel != "BROADCASTING" {
			all[name] = g.consumeFrom
		}
	}
	return all
}

// unregisterClient handles UNREGISTER_CLIENT: a client leaves one of its groups.
func (b *Broker) unregisterClient(r *remoting.Request, _ *remoting.Command) error {
	h := protocol.Header{Fields: r.Fields}
	client, group := h.String("clientID"), h.OptionalString("consumerGroup")
	if h.Err != nil {
		return h.Err
	}
	b.clients.remove(func(name, id string, _ *groupMember) bool { return id == client && name == group })
	producerGroup := h.OptionalString("producerGroup")
	b.producers.remove(func(p *producer) bool { return p.conn == r.Conn() && p.group == producerGroup })
	return nil
}

// consumerList handles GET_CONSUMER_LIST_BY_GROUP. Clients assign queues to the members in this list.
func (b *Broker) consumerList(r *remoting.Request, answer *remoting.Command) error {
	group, _ := r.Fields.Get("consumerGroup")
	for end := time.Now().Add(consumerListWait); b.awaitsHeartbeat(r.Conn(), group) && time.Now().Before(end); {
		if !pause(b.ctx, consumerListWait/100) {
			return b.ctx.Err()
		}
	}
	ids := b.memberIDs(group)
	if len(ids) == 0 {
		return protocol.Refuse(remoting.SystemError, "no consumer for this group, %s", group)
	}
	var err error
	answer.Body, err = json.Marshal(map[string][]string{"consumerIdList": ids})
	return err
}

// memberIDs returns the sorted client ids of a group.
func (b *Broker) memberIDs(group string) []string {
	b.clients.mu.Lock()
	var ids []string
	if g := b.clients.groups[group]; g != nil {
		ids = slices.Sorted(maps.Keys(g.members))
	}
	b.clients.mu.Unlock()
	ids = append(ids, b.slaveMembers(group)...)
	slices.Sort(ids)
	return slices.Compact(ids)
}

// consumerListWait is longer than clients wait for this answer.
const consumerListWait = 4 * time.Second

// awaitsHeartbeat reports whether this broker has just started, and a client requests the list before its first
// heartbeat. The list would not contain the client, which would give up its queues. If it gets no answer in time, it
// keeps them.
func (b *Broker) awaitsHeartbeat(c *remoting.Conn, group string) bool {
	if time.Since(b.began) >= heartbeatPeriod || !b.tables.IsInitialGroup(group) || len(b.slaveMembers(group)) > 0 {
		return false
	}
	b.clients.mu.Lock()
	defer b.clients.mu.Unlock()
	if g := b.clients.groups[group]; g != nil {
		for _, m := range g.members {
			if m.conn == c {
				return false
			}
		}
	}
	return true
}
