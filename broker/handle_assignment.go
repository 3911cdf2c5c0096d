package broker

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/warmlog/warmlog/broker/internal/clients"
	"github.com/warmlog/warmlog/broker/internal/pop"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/tables"
)

// Modes in which a push consumer requests messages. Source: MessageRequestMode.
const (
	modePull = "PULL"
	modePop  = "POP"
)

// requestMode is the mode of a group for a topic. Source: SetMessageRequestModeRequestBody.
type requestMode struct {
	Group string `json:"consumerGroup"`
	Topic string `json:"topic"`
	Mode  string `json:"mode"`
	Share int32  `json:"popShareQueueNum"` // a member also pops the queues of so many others; 0 or less: of all
}

// setMode handles SET_MESSAGE_REQUEST_MODE. The mode is saved, replicated and deleted with its group.
func (b *Broker) setMode(r *remoting.Request, _ *remoting.Command) error {
	m := requestMode{Mode: modePull}
	if err := protocol.Unmarshal(r.Body, &m); err != nil {
		return err
	}
	if m.Mode != modePull && m.Mode != modePop {
		return protocol.Refuse(remoting.InvalidParameter, "field mode is %.20q, not PULL or POP", m.Mode)
	}
	if _, retry := protocol.RetryGroup(m.Topic); retry {
		return protocol.Refuse(remoting.NoPermission, "the mode of retry topic %s cannot be changed", m.Topic)
	}
	if err := b.pops.CheckTarget(pop.Target{Group: m.Group, Topic: m.Topic}); err != nil {
		return err
	}
	err := b.changeGroup(m.Group, func(g *tables.Group, _ bool) bool {
		setGroupMode(g, m.Topic, m.Mode == modePop, m.Share)
		return true
	})
	if err == nil {
		b.consumers.NotifyMembers(m.Group)
	}
	return err
}

// setGroupMode gives a group its own mode for a topic, and reports whether that is a change. It replaces the maps,
// because snapshots of the table share them.
func setGroupMode(g *tables.Group, topic string, pops bool, share int32) bool {
	popped, pulled := map[string]int32{}, map[string]bool{}
	maps.Copy(popped, g.PopTopics)
	maps.Copy(pulled, g.PullTopics)
	if pops {
		popped[topic] = share
		delete(pulled, topic)
	} else {
		pulled[topic] = true
		delete(popped, topic)
	}
	if maps.Equal(popped, g.PopTopics) && maps.Equal(pulled, g.PullTopics) {
		return false
	}
	if len(pulled) == 0 {
		pulled = nil // omit the member
	}
	g.PopTopics, g.PullTopics = popped, pulled
	return true
}

// modeOf reports whether a group pops a topic, by its own mode or by the default. Retry topics are always pulled.
func (b *Broker) modeOf(name, topic string) (share int32, pops bool) {
	group, _ := b.tables.Group(name)
	if share, pops := group.PopTopics[topic]; pops {
		return share, true
	}
	_, isRetry := protocol.RetryGroup(topic)
	return b.o.PopShare, b.o.PopByDefault && !isRetry && !group.PullTopics[topic]
}

// allModes handles GET_ALL_MESSAGE_REQUEST_MODE. The answer has the groups with their own mode, by topic.
func (b *Broker) allModes(_ *remoting.Request, answer *remoting.Command) (err error) {
	groups := b.tables.Snapshot().Groups
	modes := map[string]map[string]requestMode{}
	add := func(m requestMode) {
		if modes[m.Topic] == nil {
			modes[m.Topic] = map[string]requestMode{}
		}
		modes[m.Topic][m.Group] = m
	}
	for name, g := range groups.Table {
		for topic := range g.PullTopics {
			add(requestMode{name, topic, modePull, 0})
		}
		for topic, share := range g.PopTopics {
			add(requestMode{name, topic, modePop, share})
		}
	}
	answer.Body, err = json.Marshal(map[string]any{"messageRequestModeMap": modes})
	return err
}

// queryAssignment handles QUERY_ASSIGNMENT. The answer has a client's share of the queues of all brokers, and the mode.
// Source: QueryAssignmentProcessor.
func (b *Broker) queryAssignment(r *remoting.Request, answer *remoting.Command) (err error) {
	var q struct{ Topic, ConsumerGroup, ClientID, StrategyName, MessageModel string }
	if err := protocol.Unmarshal(r.Body, &q); err != nil {
		return err
	}
	members, circle := b.memberIDs(q.ConsumerGroup), q.StrategyName == "AVG_BY_CIRCLE"
	share, pops := b.modeOf(q.ConsumerGroup, q.Topic)
	switch {
	case !protocol.ValidTopic(q.Topic):
		return protocol.Refuse(remoting.InvalidParameter, "invalid topic name %q", q.Topic)
	case q.MessageModel == clients.Broadcasting:
		members, pops = []string{q.ClientID}, false
	case !circle && q.StrategyName != "AVG":
		return protocol.Refuse(remoting.InvalidParameter, "field strategyName is %.40q, not AVG or AVG_BY_CIRCLE",
			q.StrategyName)
	}
	self, n := slices.Index(members, q.ClientID), len(members)
	popsAll := pops && (share <= 0 || int(share) >= n-1)
	queues := b.clusterQueues(q.Topic, popsAll)
	if queues == nil || self < 0 && !popsAll {
		answer.Body = []byte("{}") // the client keeps its queues
		return nil
	}
	if len(queues) == protocol.MaxQueues {
		protocol.MarkIncomplete(answer, "only the first %d queues of a topic are assigned", protocol.MaxQueues)
	}
	type assignment struct {
		Queue clients.Queue `json:"messageQueue"`
		Mode  string        `json:"mode"`
	}
	assigned := []assignment{}
	for i, queue := range queues {
		switch {
		case !pops:
			if queueOwner(i, len(queues), n, circle) == self {
				assigned = append(assigned, assignment{queue, modePull})
			}
		case popsAll,
			n > len(queues) && i == self%len(queues),
			n <= len(queues) && (queueOwner(i, len(queues), n, circle)-self+n)%n <= int(share):
			assigned = append(assigned, assignment{queue, modePop})
		}
	}
	answer.Body, err = json.Marshal(map[string]any{"messageQueueAssignments": assigned})
	return err
}

// queueOwner returns the member that gets queue i. Members get the queues in turn, or in ranges with the longer ones first.
func queueOwner(i, queues, members int, inTurn bool) int {
	if inTurn || queues <= members {
		return i % members
	}
	size, longer := queues/members, queues%members
	return max(i/(size+1), (i-longer)/size)
}

// clusterQueues returns the sorted queues of a topic on all brokers, or nil if none is known. With merged, each broker has
// only the queue -1, which stands for all.
func (b *Broker) clusterQueues(name string, merged bool) (queues []clients.Queue) {
	counts := b.cluster.Names().ReadQueues(b.ctx, name)
	if topic, ok := b.tables.Topic(name); ok && len(b.o.NameServers) == 0 {
		counts = map[string]int32{b.o.Name: topic.ReadQueues}
	}
	for _, broker := range slices.Sorted(maps.Keys(counts)) {
		from, to := int32(0), counts[broker]
		if merged && to > 0 {
			from, to = -1, 0
		}
		for id := from; id < to && len(queues) < protocol.MaxQueues; id++ {
			queues = append(queues, clients.Queue{BrokerName: broker, QueueID: id, Topic: name})
		}
	}
	return queues
}
