package metadata

import (
	"bytes"
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/node/catalog"
)

// The attribute reserve.time is the number of hours for which a topic keeps its messages. With -1 or 0 it has the age
// of the store. Source: TopicAttributes, FlatMessageFile.getFileReservedHours.
//
// A store can have the attribute without having applied it: RocketMQ applies it to tiered storage only.
// Such a value must not begin to delete messages. So the attribute counts only in a topic with the member ageMember,
// which a request adds when it sets the attribute. RocketMQ drops unknown members.
const (
	ageAttribute = "reserve.time"
	ageMember    = "warmlogReserveTime"
)

func hasAgeMember(topic *tables.Topic) bool {
	return bytes.Contains(topic.Rest, []byte(`"`+ageMember+`"`))
}

// ChangesAge reports whether valid changes of attributes set or remove reserve.time.
func ChangesAge(changes string) bool { return strings.Contains(changes, ageAttribute) }

// ActivateAge makes the attribute reserve.time of a topic count, if some changes have set it: see [ChangeAttributes].
func ActivateAge(topic *tables.Topic, changes string) {
	sets := func(change string) bool { return strings.HasPrefix(change, "+"+ageAttribute+"=") }
	if hasAgeMember(topic) || !slices.ContainsFunc(strings.Split(changes, ","), sets) {
		return
	}
	topic.Rest = catalog.WithMember(topic.Rest, ageMember, json.RawMessage("true"))
}

// IgnoredAges returns the sorted names of the topics whose attribute reserve.time does not count.
func (t *Tables) IgnoredAges() (names []string) {
	for name, topic := range t.topics.Snapshot().Table {
		if age, _ := reservedAge(name, &topic); age == 0 && reservedHours(&topic) > 0 {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// reservedAge is the [catalog.AgeFunc] of the attribute reserve.time.
func reservedAge(name string, topic *tables.Topic) (age time.Duration, hasHadOne bool) {
	if !hasAgeMember(topic) {
		return 0, false
	}
	switch hours := reservedHours(topic); {
	case hours <= 0 || !protocol.ValidTopic(name) || protocol.IsSystemTopic(name):
		return 0, true
	case hours > int64(math.MaxInt64/time.Hour):
		return catalog.Forever, true
	default:
		return time.Duration(hours) * time.Hour, true
	}
}

func reservedHours(topic *tables.Topic) int64 {
	hours, err := strconv.ParseInt(topic.Attributes[ageAttribute], 10, 64)
	if err != nil {
		return 0
	}
	return hours
}
