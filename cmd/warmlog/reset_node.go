package main

import (
	"maps"
	"slices"

	"github.com/warmlog/warmlog/internal/node/operate"
	"github.com/warmlog/warmlog/progress"
)

// formerOffsets also fails for a group without an offset in the topic, which a node does not reset.
func (c *nodeClient) formerOffsets(f *resetFlags) ([]progress.Lag, error) {
	answer, err := c.ask(operate.Request{Op: operate.Positions, Group: f.group, Topic: f.topic})
	return answer.Lags, err
}

func (c *nodeClient) queueBounds(topic string, queue int32) (first, end int64, err error) {
	answer, err := c.ask(operate.Request{Op: operate.Locate, Topic: topic, Queue: queue})
	return answer.Bounds.First, answer.Bounds.End, err
}

func (c *nodeClient) offsetByTime(topic string, queue int32, millis int64) (int64, error) {
	answer, err := c.ask(operate.Request{Op: operate.Locate, Topic: topic, Queue: queue, Time: &millis})
	return answer.Offsets[queue], err
}

func (c *nodeClient) moveGroup(f *resetFlags, queue int32, offset *int64) (moved []queueOffset, _ string, _ error) {
	request := operate.Request{Op: operate.Reset, Group: f.group, Topic: f.topic, Queue: queue, Offset: offset}
	if offset == nil {
		request.Time = &f.to.First
	}
	answer, err := c.change(request, "warmlog lags shows the offsets")
	for _, queue := range slices.Sorted(maps.Keys(answer.Offsets)) {
		moved = append(moved, queueOffset{queue, answer.Offsets[queue]})
	}
	return moved, "", err
}
