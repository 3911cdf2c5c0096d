package main

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/fastjson"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/progress"
)

// offsetTable has the offsets of a broker by queue, as tables.Offsets.Table does.
type offsetTable map[tables.Key]map[int32]int64

// lags returns the lags at a running broker. It asks for each group by itself, because the one answer of
// GET_BROKER_CONSUME_STATS exceeds a frame with some thousand groups.
func (c *client) lags(f *lagsFlags) ([]progress.Lag, error) {
	table, err := c.offsets()
	if isRefusal(err, remoting.NoPermission) && f.group != "" { // the user may still see its own group
		return c.groupLags(f.group, strings.Fields(f.topic)...)
	}
	if err != nil {
		return nil, err
	}
	topics := map[string][]string{} // by group
	for key, queues := range table {
		if topic, group := key.Split(); len(queues) > 0 && f.selects(group, topic) {
			topics[group] = append(topics[group], topic)
		}
	}
	lags, err := c.lagsOfGroups(topics)
	lags = slices.DeleteFunc(lags, func(l progress.Lag) bool { // as on the status page and in the metrics
		_, hasOffset := table[tables.KeyOf(l.Topic, l.Group)][l.QueueID]
		return !hasOffset && (l.Messages() == 0 || c.skipsQueue(l))
	})
	return lags, err
}

// skipsQueue reports whether the broker leaves it to a group without an offset where it begins in a queue. By default
// its consumers then skip the present messages.
func (c *client) skipsQueue(l progress.Lag) bool {
	request := queueRequest(remoting.QueryConsumerOffset, l.Topic, l.QueueID)
	request.Fields.Set("consumerGroup", l.Group)
	_, err := c.offset(request)
	return isRefusal(err, remoting.QueryNotFound)
}

// offsets returns the offsets of all groups.
func (c *client) offsets() (offsetTable, error) {
	answer, err := c.ask(newRequest(remoting.GetAllConsumerOffset, nil))
	if err != nil {
		return nil, err
	}
	var all struct{ OffsetTable offsetTable }
	err = fastjson.Unmarshal(answer.Body, &all)
	return all.OffsetTable, c.malformed(err)
}

const (
	// concurrentGroups is the number of unanswered requests for lags. They hide the round trips to a distant broker.
	concurrentGroups = 16
	// topicsPerRequest keeps an answer below the default frame, for topics with up to 2,000 queues.
	topicsPerRequest = 32
)

// lagsOfGroups returns the lags of groups in their topics. It returns the first error beside the other lags.
func (c *client) lagsOfGroups(topics map[string][]string) ([]progress.Lag, error) {
	groups := slices.Sorted(maps.Keys(topics))
	lags, failures := make([][]progress.Lag, len(groups)), make([]error, len(groups))
	var workers sync.WaitGroup
	for first := range concurrentGroups {
		workers.Go(func() {
			for i := first; i < len(groups); i += concurrentGroups {
				for some := range slices.Chunk(topics[groups[i]], topicsPerRequest) {
					more, err := c.groupLags(groups[i], some...)
					lags[i], failures[i] = append(lags[i], more...), cmp.Or(failures[i], err)
				}
			}
		})
	}
	workers.Wait()
	return slices.Concat(lags...), cmp.Or(failures...)
}
