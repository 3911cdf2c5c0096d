package main

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/progress"
)

func (c *client) formerOffsets(f *resetFlags) ([]progress.Lag, error) {
	lags, err := c.groupLags(f.group, f.topic)
	switch {
	case !f.dryRun && !errors.Is(err, errNoAnswer):
		return lags, nil // after a refusal, the reset has the better reason, or needs no former offsets
	case err != nil:
		return nil, err
	}
	groups, err := c.groups() // a dry run sends no request that would refuse an unknown group
	if err != nil && !isRefusal(err, remoting.NoPermission) {
		return nil, err
	}
	if _, exists := groups[f.group]; err == nil && !exists {
		return nil, fmt.Errorf("group %s does not exist", f.group)
	}
	return lags, nil
}

func (c *client) queueBounds(topic string, queue int32) (first, end int64, err error) {
	if first, err = c.offset(queueRequest(remoting.GetMinOffset, topic, queue)); err != nil {
		return 0, 0, err
	}
	end, err = c.offset(queueRequest(remoting.GetMaxOffset, topic, queue))
	return first, end, err
}

func (c *client) offsetByTime(topic string, queue int32, millis int64) (int64, error) {
	request := queueRequest(remoting.SearchOffsetByTimestamp, topic, queue)
	request.Fields.Set("timestamp", strconv.FormatInt(millis, 10))
	return c.offset(request)
}

func (c *client) moveGroup(f *resetFlags, queue int32, offset *int64) (moved []queueOffset, remark string, _ error) {
	request := newRequest(remoting.ResetOffset, nil)
	request.Fields.Set("group", f.group)
	request.Fields.Set("topic", f.topic)
	request.Fields.Set("queueId", fmt.Sprint(queue))
	if offset != nil {
		request.Fields.Set("offset", strconv.FormatInt(*offset, 10))
		// RocketMQ 4 ignores queue and offset. A move to the end that must skip no message changes nothing there.
		request.Fields.Set("timestamp", "-1")
		request.Fields.Set("isForce", "false")
	} else {
		request.Fields.Set("timestamp", strconv.FormatInt(f.to.First, 10))
		request.Fields.Set("isForce", "true") // it may skip messages
	}
	answer, err := c.change(request, "warmlog lags shows the offsets")
	if err != nil {
		return nil, "", err
	}
	rows, err := parseOffsetTable[int64](answer.Body)
	for _, row := range rows {
		moved = append(moved, queueOffset{row.QueueID, row.value})
	}
	return moved, answer.Remark, c.malformed(err)
}
