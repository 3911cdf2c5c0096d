package tables

import (
	"math"

	"github.com/warmlog/warmlog/internal/base/fastjson"
)

// Topics is the content of topics.json.
type Topics struct {
	Configs[Topic]
	Rest Members
}

// Topic is the configuration of a topic. A member that is missing in a file has RocketMQ's default, given in
// parentheses. Source: TopicConfig.
type Topic struct {
	Perm        int32  // bits: 8 priority, 4 read, 2 write, 1 inherit (6)
	ReadQueues  int32  // queues that consumers see (16)
	WriteQueues int32  // queues that producers see (16)
	Order       bool   // for ordered messages (false)
	FilterType  string // SINGLE_TAG or MULTI_TAG (SINGLE_TAG)
	SysFlag     int32  // bits of TopicSysFlag (0)

	// Attributes by name, without the + or - of a request that changes them (AttributeUtil.alterCurrentAttributes).
	// nil if the file has none, as in 4.9.
	Attributes map[string]string

	Rest Members
}

// BatchQueue reports whether the topic has batch consume queues, with entries of 46 bytes. Source: QueueTypeUtils.
func (t *Topic) BatchQueue() bool { return t.Attributes["queue.type"] == "BatchCQ" }

// LoadTopics reads topics.json like [LoadOffsets].
func LoadTopics(path string) (*Topics, Origin, error) { return load(path, parseTopics) }

// ParseTopics decodes the answer to GET_ALL_TOPIC_CONFIG, and the table in a broker's registration.
func ParseTopics(from string, text []byte) (*Topics, error) { return parse(from, text, parseTopics) }

func parseTopics(c *cursor) (*Topics, error) {
	ts := new(Topics)
	err := c.fields(func(name string, at int) error {
		switch name {
		case "dataVersion":
			return c.version(&ts.Version)
		case "topicConfigTable":
			return table(c, &ts.Table, c.topic)
		case stampsMember:
			return c.stamps(&ts.Stamps)
		}
		return c.keep(&ts.Rest, at)
	})
	if err == nil && ts.Table == nil {
		err = c.fault(0, "there is no topicConfigTable")
	}
	return ts, err
}

func (c *cursor) topic(name string, _ int) (Topic, error) {
	t := Topic{Perm: 6, ReadQueues: 16, WriteQueues: 16, FilterType: "SINGLE_TAG"}
	err := c.fields(func(member string, at int) (err error) {
		switch member {
		case "topicName":
			return c.named(name)
		case "perm":
			return c.int32(&t.Perm, 0)
		case "readQueueNums":
			return c.int32(&t.ReadQueues, 0)
		case "writeQueueNums":
			return c.int32(&t.WriteQueues, 0)
		case "order":
			return c.bool(&t.Order)
		case "topicFilterType":
			t.FilterType, err = c.string()
			return err
		case "topicSysFlag":
			return c.int32(&t.SysFlag, math.MinInt32)
		case "attributes":
			return c.strings(&t.Attributes)
		}
		return c.keep(&t.Rest, at)
	})
	return t, err
}

// Encode returns topics.json, which is also the table in the answer to GET_ALL_TOPIC_CONFIG.
func (ts *Topics) Encode() []byte {
	var t text
	t.B = make([]byte, 0, 200*(1+len(ts.Table))) // the usual size
	t.Object(func() {
		t.version(ts.Version)
		t.object("topicConfigTable", func() {
			fastjson.Sorted(ts.Table, func(name string, topic Topic) {
				t.Name(name)
				t.topic(name, &topic)
			})
		})
		t.stamps(ts.Stamps)
		t.Members(ts.Rest)
	})
	return t.B
}

// Encode returns one topic, which is also the answer to GET_TOPIC_CONFIG.
func (t *Topic) Encode(name string) []byte {
	var w text
	w.topic(name, t)
	return w.B
}

func (t *text) topic(name string, topic *Topic) {
	t.Object(func() {
		t.attributes(topic.Attributes)
		t.bool("order", topic.Order)
		t.integer("perm", int64(topic.Perm))
		t.integer("readQueueNums", int64(topic.ReadQueues))
		t.string("topicFilterType", topic.FilterType)
		t.string("topicName", name)
		t.integer("topicSysFlag", int64(topic.SysFlag))
		t.integer("writeQueueNums", int64(topic.WriteQueues))
		t.Members(topic.Rest)
	})
}
