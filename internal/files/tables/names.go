package tables

import (
	"net/url"
	"strings"
	"unicode/utf8"

	"github.com/warmlog/warmlog/internal/files/positions"
)

// consumer is a group on a topic.
type consumer struct{ topic, group string }

func (k consumer) in(queue int32) positions.Key {
	return positions.Key{Topic: k.topic, Group: k.group, Queue: queue}
}

func consumerIn(k positions.Key) consumer { return consumer{k.Topic, k.Group} }

// escapeMark begins a key whose names are escaped. The topics of a store cannot contain it.
const escapeMark = "/"

// key returns the key of a consumer in a file. RocketMQ's keys cannot express a topic with an @, and JSON cannot
// express invalid UTF-8. Such names are escaped as in a URL: "/ann%40example@billing".
func (k consumer) key() Key {
	plain := !strings.Contains(k.topic, "@") && !strings.HasPrefix(k.topic, escapeMark)
	if plain && utf8.ValidString(k.topic) && utf8.ValidString(k.group) {
		return KeyOf(k.topic, k.group)
	}
	return KeyOf(escapeMark+url.QueryEscape(k.topic), url.QueryEscape(k.group))
}

// consumerOf reverses consumer.key. A key that only resembles an escaped one is taken literally.
func consumerOf(key Key) consumer {
	topic, group := key.Split()
	literal := consumer{topic, group}
	escaped, ok := strings.CutPrefix(topic, escapeMark)
	if !ok {
		return literal
	}
	topic, topicErr := url.QueryUnescape(escaped)
	group, groupErr := url.QueryUnescape(group)
	if k := (consumer{topic, group}); topicErr == nil && groupErr == nil && k.key() == key {
		return k
	}
	return literal
}

// Names returns the topic and the group of a key in a table of [Consumers]. Unlike [Key.Split] it decodes the names
// that are escaped there: topics with an @, and invalid UTF-8.
func (k Key) Names() (topic, group string) {
	names := consumerOf(k)
	return names.topic, names.group
}
