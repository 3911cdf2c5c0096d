package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/progress"
)

// queueRow is a member of an offsetTable.
type queueRow[V any] struct {
	Topic   string
	QueueID int32
	value   V
}

// parseOffsetTable returns the members of the object offsetTable in an answer, sorted by topic and queue. That is no
// JSON: the name of each member is an object, which identifies a queue.
func parseOffsetTable[V any](body []byte) (rows []queueRow[V], err error) {
	_, rest, found := bytes.Cut(body, []byte(`"offsetTable":{`))
	if !found {
		return nil, errors.New("it has no offsetTable")
	}
	for !bytes.HasPrefix(rest, []byte("}")) {
		var row queueRow[V]
		rest = bytes.TrimPrefix(rest, []byte(","))
		name := json.NewDecoder(bytes.NewReader(rest))
		if err := name.Decode(&row); err != nil {
			return nil, err
		}
		rest = bytes.TrimPrefix(rest[name.InputOffset():], []byte(":"))
		value := json.NewDecoder(bytes.NewReader(rest))
		if err := value.Decode(&row.value); err != nil {
			return nil, err
		}
		rest, rows = rest[value.InputOffset():], append(rows, row)
	}
	slices.SortFunc(rows, func(a, b queueRow[V]) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.QueueID, b.QueueID))
	})
	return rows, nil
}

// queueRequest returns a request about one queue.
func queueRequest(code int32, topic string, queue int32) *remoting.Command {
	request := newRequest(code, nil)
	request.Fields.Set("topic", topic)
	request.Fields.Set("queueId", fmt.Sprint(queue))
	return request
}

// offset returns the field offset in the answer to a request.
func (c *client) offset(request *remoting.Command) (int64, error) {
	answer, err := c.ask(request)
	if err != nil {
		return 0, err
	}
	text, _ := answer.Fields.Get("offset")
	offset, err := strconv.ParseInt(text, 10, 64)
	return offset, c.malformed(err)
}

// groupLags returns the lags of a group in each queue of some topics, or of all that it reads if there are none. A
// queue without an offset counts from its first message.
func (c *client) groupLags(group string, topics ...string) ([]progress.Lag, error) {
	request := newRequest(remoting.GetConsumeStats, nil)
	request.Fields.Set("consumerGroup", group)
	if len(topics) > 0 { // unlike the field topic, it includes those that the running consumers do not subscribe to
		request.Fields.Set("topicList", strings.Join(topics, ";"))
	}
	answer, err := c.ask(request)
	if err != nil {
		return nil, err
	}
	rows, err := parseOffsetTable[struct{ BrokerOffset, ConsumerOffset int64 }](answer.Body)
	var lags []progress.Lag
	for _, r := range rows {
		if len(topics) == 0 || slices.Contains(topics, r.Topic) { // RocketMQ 4 ignores topicList
			lags = append(lags, progress.Lag{
				Group: group, Topic: r.Topic, QueueID: r.QueueID,
				Offset: r.value.ConsumerOffset, End: r.value.BrokerOffset,
			})
		}
	}
	return lags, c.malformed(err)
}
