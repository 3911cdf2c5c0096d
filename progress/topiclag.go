package progress

import (
	"cmp"
	"slices"
	"strings"
)

// Others stands for the topics and groups beyond a limit. It is not a valid name of either.
const Others = "(others)"

// TopicLag is the lag of a group in all queues of a topic.
type TopicLag struct {
	Topic, Group string // valid UTF-8
	Messages     int64
	Queues       []Lag // at least one; the first has the largest lag
}

// ByTopic sums lags by topic and group, the largest sum first. Sums beyond limit are combined into one more, whose topic
// and group are [Others].
func ByTopic(lags []Lag, limit int) []TopicLag {
	var sums []TopicLag
	index := map[consumer]int{}
	for _, l := range lags {
		k := consumer{strings.ToValidUTF8(l.Topic, "?"), strings.ToValidUTF8(l.Group, "?")}
		i, ok := index[k]
		if !ok {
			i, index[k] = len(sums), len(sums)
			sums = append(sums, TopicLag{Topic: k.topic, Group: k.group})
		}
		sums[i].add(l)
	}
	slices.SortFunc(sums, func(a, b TopicLag) int {
		return cmp.Or(cmp.Compare(b.Messages, a.Messages), cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic))
	})
	if limit = max(limit, 0); len(sums) <= limit {
		return sums
	}
	rest := TopicLag{Topic: Others, Group: Others}
	for _, sum := range sums[limit:] {
		for _, l := range sum.Queues {
			rest.add(l)
		}
	}
	return append(sums[:limit], rest)
}

func (t *TopicLag) add(l Lag) {
	t.Messages += l.Messages()
	if len(t.Queues) > 0 && l.Messages() > t.Queues[0].Messages() {
		l, t.Queues[0] = t.Queues[0], l
	}
	t.Queues = append(t.Queues, l)
}
