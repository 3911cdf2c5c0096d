package tables

import (
	"math"
	"strings"

	"github.com/warmlog/warmlog/internal/base/fastjson"
)

// DataVersion identifies a state of a table: two are equal if they are equal with ==. It is zero for a file without
// one, as 4.9 writes consumerOffset.json and delayOffset.json. Source: DataVersion of RocketMQ.
type DataVersion struct {
	Counter      int64 // number of changes
	StateVersion int64 // 0 without a controller, and in 4.9
	Timestamp    int64 // of the last change, ms since 1970
}

func (c *cursor) version(v *DataVersion) error {
	return c.fields(func(name string, _ int) error {
		switch name {
		case "counter":
			return c.int64(&v.Counter, math.MinInt64)
		case "stateVersion":
			return c.int64(&v.StateVersion, math.MinInt64)
		case "timestamp":
			return c.int64(&v.Timestamp, math.MinInt64)
		}
		c.raw()
		return nil
	})
}

// Key identifies the progress of a group on a topic: "topic@group", as in RocketMQ.
type Key string

// KeyOf returns the key of a group on a topic.
func KeyOf(topic, group string) Key { return Key(topic + "@" + group) }

// Split splits a key at its first @. A topic cannot contain an @ (TopicValidator), but a group can: 4.9 accepts
// commits of any group, and 5.x those of groups that an administrator has created.
func (k Key) Split() (topic, group string) {
	topic, group, _ = strings.Cut(string(k), "@")
	return topic, group
}

// Offsets is the content of consumerOffset.json: the progress of consumer groups.
//
// A broker does not check what clients commit, so its file can have negative queue ids and offsets. These entries are
// ignored and counted ([Origin]). The broker itself answers "not found" for them.
type Offsets struct {
	Version DataVersion

	// Table has the next offset to consume by queue id. A group without a commit can have an empty entry.
	Table map[Key]map[int32]int64

	Rest Members
}

// LoadOffsets reads consumerOffset.json or its backup, by the rules in the package comment. The error is
// [ErrNoGoodCopy], fs.ErrNotExist, or that of reading the file.
func LoadOffsets(path string) (*Offsets, Origin, error) { return load(path, parseOffsets) }

// ParseOffsets decodes the answer to GET_ALL_CONSUMER_OFFSET. from describes the source of the text in
// errors.
func ParseOffsets(from string, text []byte) (*Offsets, error) { return parse(from, text, parseOffsets) }

func parseOffsets(c *cursor) (*Offsets, error) {
	o := new(Offsets)
	err := c.fields(func(name string, at int) error {
		switch name {
		case "dataVersion":
			return c.version(&o.Version)
		case "offsetTable":
			return table(c, &o.Table, c.queueOffsets)
		case "groupTopicMap": // derived from the table
			c.raw()
			return nil
		}
		return c.keep(&o.Rest, at)
	})
	if err == nil && o.Table == nil {
		err = c.fault(0, "there is no offsetTable")
	}
	return o, err
}

// queueOffsets reads the offsets of a group on a topic.
func (c *cursor) queueOffsets(key Key, at int) (map[int32]int64, error) {
	if !strings.Contains(string(key), "@") {
		return nil, c.fault(at, "%s is not topic@group", clip(key))
	}
	queues := make(map[int32]int64)
	return queues, c.integers(func(queue int32, offset int64, at int) error {
		if queue < 0 || offset < 0 {
			c.skip(at)
			return nil
		}
		if _, ok := queues[queue]; ok {
			return c.fault(at, "queue %d comes twice", queue)
		}
		queues[queue] = offset
		return nil
	})
}

// Encode returns consumerOffset.json, which is also the answer to GET_ALL_CONSUMER_OFFSET.
func (o *Offsets) Encode() []byte {
	var t text
	t.Object(func() {
		t.version(o.Version)
		t.object("offsetTable", func() {
			fastjson.Sorted(o.Table, func(key Key, queues map[int32]int64) { t.integers(string(key), queues) })
		})
		t.Members(o.Rest)
	})
	return t.B
}

// DelayOffsets is the content of delayOffset.json: which delayed messages were delivered.
type DelayOffsets struct {
	Version DataVersion

	// Table has the next offset to deliver by delay level, which begins at 1. The messages of a level are in queue
	// level − 1 of SCHEDULE_TOPIC_XXXX.
	Table map[int32]int64

	Rest Members
}

// LoadDelayOffsets reads delayOffset.json like [LoadOffsets].
func LoadDelayOffsets(path string) (*DelayOffsets, Origin, error) { return load(path, parseDelay) }

// ParseDelayOffsets decodes the answer to GET_ALL_DELAY_OFFSET.
func ParseDelayOffsets(from string, text []byte) (*DelayOffsets, error) {
	return parse(from, text, parseDelay)
}

func parseDelay(c *cursor) (*DelayOffsets, error) {
	d := new(DelayOffsets)
	err := c.fields(func(name string, at int) error {
		switch name {
		case "dataVersion":
			return c.version(&d.Version)
		case "offsetTable":
			d.Table = make(map[int32]int64)
			return c.integers(func(level int32, offset int64, at int) error {
				if level < 1 || offset < 0 {
					return c.fault(at, "level %d with offset %d: they begin at 1 and 0", level, offset)
				}
				if _, ok := d.Table[level]; ok {
					return c.fault(at, "level %d comes twice", level)
				}
				d.Table[level] = offset
				return nil
			})
		}
		return c.keep(&d.Rest, at)
	})
	if err == nil && d.Table == nil {
		err = c.fault(0, "there is no offsetTable")
	}
	return d, err
}

// Encode returns delayOffset.json, which is also the answer to GET_ALL_DELAY_OFFSET.
func (d *DelayOffsets) Encode() []byte {
	var t text
	t.Object(func() {
		t.version(d.Version)
		t.integers("offsetTable", d.Table)
		t.Members(d.Rest)
	})
	return t.B
}

// text encodes a table. The members of an object are in alphabetical order, as in RocketMQ.
type text struct{ fastjson.Writer }

func (t *text) object(name string, write func()) {
	t.Name(name)
	t.Object(write)
}

func (t *text) integer(name string, n int64) {
	t.Name(name)
	t.Integer(n)
}

func (t *text) bool(name string, v bool) {
	t.Name(name)
	t.Bool(v)
}

func (t *text) string(name, s string) {
	t.Name(name)
	t.String(s)
}

func (t *text) integers(name string, m map[int32]int64) {
	t.object(name, func() {
		fastjson.Sorted(m, func(key int32, value int64) {
			t.Key(int64(key))
			t.Integer(value)
		})
	})
}

// attributes encodes the attributes of a topic or group. 4.9 has none.
func (t *text) attributes(m map[string]string) {
	if m != nil {
		t.object("attributes", func() { fastjson.Sorted(m, t.string) })
	}
}

func (t *text) version(v DataVersion) {
	t.object("dataVersion", func() {
		t.integer("counter", v.Counter)
		t.integer("stateVersion", v.StateVersion)
		t.integer("timestamp", v.Timestamp)
	})
}
