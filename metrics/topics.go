package metrics

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/catalog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/view"
)

// countTimeout limits the time in which one update counts the messages of topics. The first count of a queue after Open
// or after the deletion of a segment reads its files. The queue remembers the result, so the next update gets further.
const countTimeout = time.Second

// topicList is the part of the topics that a request asks for.
type topicList struct {
	Rows []topic // those with the most messages first
	// All counts the topics, and Selected those that pass the filter.
	All, Selected int
	// Uncounted is the number of queues whose messages are missing in the rows, because the time was up.
	Uncounted int `json:",omitempty"`
}

// topic has the messages of a topic in this log, without those that only an archive or another node has.
type topic struct {
	Name     string
	Queues   int
	Messages int64
	size
	limits

	ranges []queueRange // of the queues with messages
}

// limits are those that a topic has of its own. The number and the bytes apply to each of its queues.
type limits struct {
	MaxAgeSeconds         float64 `json:",omitempty"`
	Forever               bool    `json:",omitempty"` // it has no age, whatever that of the store is
	MaxMessages, MaxBytes int64   `json:",omitempty"`
	TrimsConsumed         bool    `json:",omitempty"`
}

// storeLimits are the fields of [warmlog.Retention] that delete segments.
type storeLimits struct {
	MaxAgeSeconds float64 `json:",omitempty"`
	MaxBytes      int64   `json:",omitempty"`
	DeleteAbove   int     `json:",omitempty"`
	KeepUnread    bool    `json:",omitempty"`
}

// addTopics adds the limits of the store and the selected topics to a status.
func (h *handler) addTopics(ctx context.Context, s *status, wanted selection) {
	retention := h.store.Retention()
	s.Limits = storeLimits{retention.MaxAge.Seconds(), retention.MaxBytes, retention.DeleteAbove, retention.KeepUnread}
	var table *catalog.Topics
	var tableErr error
	if h.view != nil {
		inTime, cancel := context.WithTimeout(ctx, countTimeout) // the repair of a record can wait for another node
		table, tableErr = h.view.Topics(inTime)
		cancel()
	}
	all, uncounted, err := countTopics(ctx, parts.Of(h.store).Queues, time.Now().Add(countTimeout))
	if err = cmp.Or(tableErr, err); err != nil {
		s.Problems = append(s.Problems, "some figures of topics are unknown: "+err.Error())
	}
	if table != nil {
		h.addCreated(all, table)
	}
	selected := slices.DeleteFunc(slices.Collect(maps.Values(all)), func(t *topic) bool { return !wanted.has(t.Name) })
	slices.SortFunc(selected, func(a, b *topic) int {
		return cmp.Or(cmp.Compare(b.Messages, a.Messages), cmp.Compare(a.Name, b.Name))
	})
	s.Topics = topicList{Rows: []topic{}, All: len(all), Selected: len(selected), Uncounted: uncounted}
	for _, t := range selected[:min(len(selected), wanted.rows)] {
		t.size, t.limits = measure(t.ranges, t.Messages), limitsOf(t.Name, &retention, table)
		s.Topics.Rows = append(s.Topics.Rows, *t)
	}
}

// countTopics returns the topics that have had messages, by name. It skips the queues that it reaches after a deadline,
// and those that cannot be read. It returns their number, and the first error.
func countTopics(
	ctx context.Context, queues *view.Queues, deadline time.Time,
) (all map[string]*topic, uncounted int, failure error) {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	all = map[string]*topic{}
	for q := range queues.Each {
		if trim.IsInternalTopic(q.Topic()) {
			continue
		}
		r, err := queueRange{queue: q}, ctx.Err()
		if err == nil {
			r.from, r.to, err = q.Bounds(ctx)
		}
		switch {
		case err != nil && ctx.Err() == nil && failure == nil:
			failure = fmt.Errorf("queue %s: %w", q, err)
		case err == nil && r.to == 0: // a deletion or a truncation has left it
			continue
		}
		if err != nil {
			r.from, r.to = 0, 0
			uncounted++
		}
		if all[q.Topic()] == nil {
			all[q.Topic()] = &topic{Name: q.Topic()}
		}
		all[q.Topic()].add(r)
	}
	return all, uncounted, failure
}

func (t *topic) add(r queueRange) {
	t.Queues++
	if r.to > r.from {
		t.Messages += r.to - r.from
		t.ranges = append(t.ranges, r)
	}
}

// addCreated adds the topics and queues that have had no message yet. It omits the topics that a broker creates for
// itself and for each group.
func (h *handler) addCreated(all map[string]*topic, table *catalog.Topics) {
	for name, queues := range table.Queues {
		isOfBroker := h.view.Broker != nil && h.view.Broker.IsSystemTopic(name)
		if t := all[name]; t != nil {
			t.Queues = max(t.Queues, int(queues))
		} else if !isOfBroker && !trim.IsInternalTopic(name) && !strings.HasPrefix(name, retryPrefix) {
			all[name] = &topic{Name: name, Queues: int(queues)}
		}
	}
}

// limitsOf returns the limits of a topic. Its age in the table, which may be nil, replaces that of the options.
func limitsOf(name string, retention *warmlog.Retention, table *catalog.Topics) limits {
	var own catalog.Limits
	if table != nil {
		own = table.Limits(name)
	}
	if age, isConfigured := retention.TopicMaxAge[name]; isConfigured && own.MaxAge == 0 {
		own.MaxAge = cmp.Or(age, catalog.Forever)
	}
	l := limits{MaxMessages: own.MaxMessages, MaxBytes: own.MaxBytes, Forever: own.MaxAge == catalog.Forever}
	if !l.Forever {
		l.MaxAgeSeconds = own.MaxAge.Seconds()
	}
	l.TrimsConsumed = slices.Contains(retention.TrimConsumed, name)
	return l
}
