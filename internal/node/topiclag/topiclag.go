// Package topiclag sums the lags of consumer groups by topic, for metrics, the status page and commands.
package topiclag

import (
	"cmp"
	"slices"
	"strings"

	"github.com/warmlog/warmlog/progress"
)

// Others stands for the topics and groups beyond a limit. It is not a valid name of either.
const Others = "(others)"

// Sum is the lag of a group in all queues of a topic.
type Sum struct {
	Topic, Group string // valid UTF-8
	Messages     int64
	Queues       []progress.Lag // at least one; the first has the largest lag
}

// Sums sums lags by topic and group, the largest sum first. Sums beyond limit are combined into one more, whose topic
// and group are [Others].
func Sums(lags []progress.Lag, limit int) []Sum {
	type consumer struct{ topic, group string }
	var sums []Sum
	index := map[consumer]int{}
	for _, l := range lags {
		k := consumer{strings.ToValidUTF8(l.Topic, "?"), strings.ToValidUTF8(l.Group, "?")}
		i, ok := index[k]
		if !ok {
			i, index[k] = len(sums), len(sums)
			sums = append(sums, Sum{Topic: k.topic, Group: k.group})
		}
		sums[i].add(l)
	}
	slices.SortFunc(sums, func(a, b Sum) int {
		return cmp.Or(cmp.Compare(b.Messages, a.Messages), cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic))
	})
	if limit = max(limit, 0); len(sums) <= limit {
		return sums
	}
	rest := Sum{Topic: Others, Group: Others}
	for _, sum := range sums[limit:] {
		for _, l := range sum.Queues {
			rest.add(l)
		}
	}
	return append(sums[:limit], rest)
}

func (t *Sum) add(l progress.Lag) {
	t.Messages += l.Messages()
	if len(t.Queues) > 0 && l.Messages() > t.Queues[0].Messages() {
		l, t.Queues[0] = t.Queues[0], l
	}
	t.Queues = append(t.Queues, l)
}
