package metadata

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/progress"
)

// The attribute reserve.time is the number of hours for which a topic keeps its messages. With -1 or 0 it has the age
// of the store. Source: TopicAttributes, FlatMessageFile.getFileReservedHours.
//
// Releases up to 0.3 have stored the attribute without applying it, and RocketMQ applies it to tiered storage only.
// Such a value must not begin to delete messages. So the attribute counts only in a topic with the member ageMember,
// which a request adds when it sets the attribute. Release 0.3 keeps unknown members, and RocketMQ drops them.
const (
	ageAttribute = "reserve.time"
	ageMember    = "warmlogReserveTime"
)

func hasAgeMember(topic *progress.Topic) bool {
	return bytes.Contains(topic.Rest, []byte(`"`+ageMember+`"`))
}

// ChangesAge reports whether valid changes of attributes set or remove reserve.time.
func ChangesAge(changes string) bool { return strings.Contains(changes, ageAttribute) }

// ActivateAge makes the attribute reserve.time of a topic count, if some changes have set it: see [ChangeAttributes].
func ActivateAge(topic *progress.Topic, changes string) error {
	sets := func(change string) bool { return strings.HasPrefix(change, "+"+ageAttribute+"=") }
	if hasAgeMember(topic) || !slices.ContainsFunc(strings.Split(changes, ","), sets) {
		return nil
	}
	members := map[string]json.RawMessage{ageMember: json.RawMessage("true")}
	if topic.Rest != nil {
		if err := json.Unmarshal(topic.Rest, &members); err != nil {
			return fmt.Errorf("the unknown members of the topic: %w", err)
		}
	}
	rest, err := json.Marshal(members)
	topic.Rest = rest
	return err
}

// TopicAges returns the ages that topics have of their own, as warmlog.Retention.TopicMaxAge. ignored has the sorted
// names of the topics whose attribute does not count.
func (t *Tables) TopicAges() (ages map[string]time.Duration, ignored []string) {
	ages = map[string]time.Duration{}
	for name, topic := range t.topics.snapshot(t).Table {
		if age := AgeOf(name, &topic); age.IsOwn {
			ages[name] = age.Limit
		} else if reservedHours(&topic) > 0 {
			ignored = append(ignored, name)
		}
	}
	slices.Sort(ignored)
	return ages, ignored
}

// Age is the age that the attribute reserve.time gives a topic.
type Age struct {
	IsOwn bool          // false: the attribute is missing, or does not count
	Limit time.Duration // 0: for ever
}

// AgeOf returns the age of a topic.
func AgeOf(name string, topic *progress.Topic) Age {
	switch hours := reservedHours(topic); {
	case hours <= 0 || !hasAgeMember(topic) || !protocol.ValidTopic(name) || protocol.IsSystemTopic(name):
		return Age{}
	case hours > int64(math.MaxInt64/time.Hour):
		return Age{IsOwn: true}
	default:
		return Age{IsOwn: true, Limit: time.Duration(hours) * time.Hour}
	}
}

func reservedHours(topic *progress.Topic) int64 {
	hours, err := strconv.ParseInt(topic.Attributes[ageAttribute], 10, 64)
	if err != nil {
		return 0
	}
	return hours
}

// AgesVersion returns a number that grows when the result of [Tables.TopicAges] may have changed.
func (t *Tables) AgesVersion() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.topics.notices
}

// AgesChanged returns a channel that has an element when the result of [Tables.TopicAges] may have changed, in any way.
// It is for one receiver.
func (t *Tables) AgesChanged() <-chan struct{} { return t.topics.watcher }
