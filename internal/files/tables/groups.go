package tables

import (
	"math"

	"github.com/warmlog/warmlog/internal/base/fastjson"
)

// Groups is the content of subscriptionGroup.json.
type Groups struct {
	Configs[Group]

	// Forbidden has the forbidden operations by group and topic, as bits. Bit 2 is reading. It is nil if the file has
	// none, as in 4.9.
	Forbidden map[string]map[string]int32

	Rest Members
}

// Group is the configuration of a consumer group. A member that is missing in a file has RocketMQ's default, given in
// parentheses. Source: SubscriptionGroupConfig. Its groupRetryPolicy and subscriptionDataSet are in Rest.
type Group struct {
	ConsumeEnable    bool // (true)
	ConsumeFromMin   bool // consumeFromMinEnable (true)
	ConsumeBroadcast bool // consumeBroadcastEnable (true)
	ConsumeOrderly   bool // consumeMessageOrderly; not in 4.9 (false)
	NotifyIDsChanged bool // notifyConsumerIdsChangedEnable (true)

	RetryQueues   int32 // queues of the retry topic (1)
	RetryMaxTimes int32 // attempts before the dead letter queue (16)

	BrokerID              int64 // the broker to read from; 0 is the master (0)
	WhichBrokerWhenSlow   int64 // the broker that is suggested for messages that are not resident (1)
	SysFlag               int32 // groupSysFlag; not in 4.9 (0)
	ConsumeTimeoutMinutes int32 // not in 4.9 (15)

	// Attributes by name, or nil if the file has none, as in 4.9.
	Attributes map[string]string

	// PopTopics has the topics for which brokers tell the group's consumers to pop, each with its popShareQueueNum. RocketMQ
	// ignores this member, warmlogPopTopics.
	PopTopics map[string]int32
	// PullTopics has the topics for which brokers tell the group's consumers to pull, even if their default is to pop.
	// RocketMQ ignores this member, warmlogPullTopics.
	PullTopics map[string]bool

	Rest Members
}

// NewGroup returns a group with RocketMQ's defaults.
func NewGroup() Group {
	return Group{
		ConsumeEnable: true, ConsumeFromMin: true, ConsumeBroadcast: true, NotifyIDsChanged: true,
		RetryQueues: 1, RetryMaxTimes: 16, WhichBrokerWhenSlow: 1, ConsumeTimeoutMinutes: 15,
	}
}

// LoadGroups reads subscriptionGroup.json like [LoadOffsets].
func LoadGroups(path string) (*Groups, Origin, error) { return load(path, parseGroups) }

// ParseGroups decodes the answer to GET_ALL_SUBSCRIPTIONGROUP_CONFIG.
func ParseGroups(from string, text []byte) (*Groups, error) { return parse(from, text, parseGroups) }

func parseGroups(c *cursor) (*Groups, error) {
	gs := new(Groups)
	err := c.fields(func(name string, at int) error {
		switch name {
		case "dataVersion":
			return c.version(&gs.Version)
		case "forbiddenTable":
			return table(c, &gs.Forbidden, c.byTopic)
		case "subscriptionGroupTable":
			return table(c, &gs.Table, c.group)
		case stampsMember:
			return c.stamps(&gs.Stamps)
		}
		return c.keep(&gs.Rest, at)
	})
	if err == nil && gs.Table == nil {
		err = c.fault(0, "there is no subscriptionGroupTable")
	}
	return gs, err
}

func (c *cursor) byTopic(string, int) (topics map[string]int32, err error) {
	err = table(c, &topics, func(string, int) (bits int32, err error) {
		err = c.int32(&bits, math.MinInt32)
		return bits, err
	})
	return topics, err
}

func (c *cursor) group(name string, _ int) (Group, error) {
	g := NewGroup()
	err := c.fields(func(member string, at int) (err error) {
		switch member {
		case "groupName":
			return c.named(name)
		case "consumeEnable":
			return c.bool(&g.ConsumeEnable)
		case "consumeFromMinEnable":
			return c.bool(&g.ConsumeFromMin)
		case "consumeBroadcastEnable":
			return c.bool(&g.ConsumeBroadcast)
		case "consumeMessageOrderly":
			return c.bool(&g.ConsumeOrderly)
		case "notifyConsumerIdsChangedEnable":
			return c.bool(&g.NotifyIDsChanged)
		case "retryQueueNums":
			return c.int32(&g.RetryQueues, 0)
		case "retryMaxTimes":
			return c.int32(&g.RetryMaxTimes, math.MinInt32)
		case "brokerId":
			return c.int64(&g.BrokerID, math.MinInt64)
		case "whichBrokerWhenConsumeSlowly":
			return c.int64(&g.WhichBrokerWhenSlow, math.MinInt64)
		case "groupSysFlag":
			return c.int32(&g.SysFlag, math.MinInt32)
		case "consumeTimeoutMinute":
			return c.int32(&g.ConsumeTimeoutMinutes, math.MinInt32)
		case "warmlogPopTopics":
			g.PopTopics, err = c.byTopic(member, at)
			return err
		case "warmlogPullTopics":
			return table(c, &g.PullTopics, func(string, int) (pulls bool, err error) {
				err = c.bool(&pulls)
				return pulls, err
			})
		case "attributes":
			return c.strings(&g.Attributes)
		}
		return c.keep(&g.Rest, at)
	})
	return g, err
}

// Encode returns subscriptionGroup.json, which is also the answer to GET_ALL_SUBSCRIPTIONGROUP_CONFIG.
func (gs *Groups) Encode() []byte {
	var t text
	t.Object(func() {
		t.version(gs.Version)
		t.object("forbiddenTable", func() {
			fastjson.Sorted(gs.Forbidden, func(group string, topics map[string]int32) {
				t.object(group, func() {
					fastjson.Sorted(topics, func(topic string, bits int32) { t.integer(topic, int64(bits)) })
				})
			})
		})
		t.object("subscriptionGroupTable", func() {
			fastjson.Sorted(gs.Table, func(name string, g Group) {
				t.Name(name)
				t.group(name, &g)
			})
		})
		t.stamps(gs.Stamps)
		t.Members(gs.Rest)
	})
	return t.B
}

// Encode returns the answer to GET_SUBSCRIPTIONGROUP_CONFIG.
func (g *Group) Encode(name string) []byte {
	var t text
	t.group(name, g)
	return t.B
}

func (t *text) group(name string, g *Group) {
	t.Object(func() {
		t.attributes(g.Attributes)
		t.integer("brokerId", g.BrokerID)
		t.bool("consumeBroadcastEnable", g.ConsumeBroadcast)
		t.bool("consumeEnable", g.ConsumeEnable)
		t.bool("consumeFromMinEnable", g.ConsumeFromMin)
		t.bool("consumeMessageOrderly", g.ConsumeOrderly)
		t.integer("consumeTimeoutMinute", int64(g.ConsumeTimeoutMinutes))
		t.string("groupName", name)
		t.integer("groupSysFlag", int64(g.SysFlag))
		t.bool("notifyConsumerIdsChangedEnable", g.NotifyIDsChanged)
		t.integer("retryMaxTimes", int64(g.RetryMaxTimes))
		t.integer("retryQueueNums", int64(g.RetryQueues))
		if g.PopTopics != nil {
			t.object("warmlogPopTopics", func() {
				fastjson.Sorted(g.PopTopics, func(topic string, n int32) { t.integer(topic, int64(n)) })
			})
		}
		if g.PullTopics != nil {
			t.object("warmlogPullTopics", func() { fastjson.Sorted(g.PullTopics, t.bool) })
		}
		t.integer("whichBrokerWhenConsumeSlowly", g.WhichBrokerWhenSlow)
		t.Members(g.Rest)
	})
}
