package backlog

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// Remote is a [Broker] that speaks RocketMQ's protocol. Its headers are JSON, as with the Java client by default. Its
// consumers share one connection, commit with each pull, and ignore suggestions of another broker.
type Remote struct {
	sends []*remoting.Conn
	pulls *remoting.Conn
	// suffix makes the groups new ones. After a restart, the broker would move an old one back to its saved offsets.
	suffix string
}

// Dial connects to a broker, with a number of connections for sends. The caller must call [Remote.Close].
func Dial(t testing.TB, address string, sendConns int) *Remote {
	t.Helper()
	dial := func() *remoting.Conn {
		conn, err := remoting.Dial(t.Context(), address, remoting.Options{})
		storetest.Must(t, err)
		return conn
	}
	r := &Remote{pulls: dial(), suffix: strconv.FormatInt(time.Now().UnixNano(), 36)}
	for range sendConns {
		r.sends = append(r.sends, dial())
	}
	return r
}

// Close ends all connections.
func (r *Remote) Close() {
	_ = r.pulls.Close() // never fails
	for _, conn := range r.sends {
		_ = conn.Close()
	}
}

// request returns a command whose fields are names and values in turn.
func request(code int32, fields ...string) *remoting.Command {
	c := &remoting.Command{Code: code, Version: remoting.Version, Encoding: remoting.JSON}
	c.Fields = make(remoting.Fields, 0, len(fields)/2)
	for i := 0; i < len(fields); i += 2 {
		c.Fields.Set(fields[i], fields[i+1])
	}
	return c
}

func decimal[N int | int32 | int64](n N) string { return strconv.FormatInt(int64(n), 10) }

func refusal(answer *remoting.Command) error {
	return fmt.Errorf("code %d: %s", answer.Code, answer.Remark)
}

// call returns the answer to a request that must succeed.
func call(ctx context.Context, conn *remoting.Conn, c *remoting.Command) (*remoting.Command, error) {
	answer, err := conn.Call(ctx, c)
	if err == nil && answer.Code != remoting.Success {
		err = refusal(answer)
	}
	return answer, err
}

// CreateTopic creates [Topic].
func (r *Remote) CreateTopic(ctx context.Context, queues int) error {
	_, err := call(ctx, r.pulls, request(remoting.UpdateAndCreateTopic, "topic", Topic, "defaultTopic", "TBW102",
		"readQueueNums", decimal(queues), "writeQueueNums", decimal(queues), "perm", "6",
		"topicFilterType", "SINGLE_TAG", "order", "false"))
	return err
}

// Send implements [Broker].
func (r *Remote) Send(ctx context.Context, m *message.Message) error { return r.SendAs(ctx, 0, m) }

// SendAs sends for one of several producers. They are spread over the connections, and each keeps its connection.
func (r *Remote) SendAs(ctx context.Context, producer int, m *message.Message) error {
	properties := message.AppendProperty(make([]byte, 0, 128), message.PropTags, m.Tags)
	properties = message.AppendProperty(properties, message.PropKeys, m.Keys)
	for _, p := range m.Properties {
		properties = message.AppendProperty(properties, p.Name, p.Value)
	}
	properties = message.AppendProperty(properties, "WAIT", "true")
	// Source of the short names: SendMessageRequestHeaderV2.
	c := request(remoting.SendMessageV2, "a", "producers", "b", m.Topic, "c", "TBW102", "d", "4",
		"e", decimal(m.QueueID), "f", "0", "g", decimal(m.BornTimestamp), "h", "0", "i", string(properties),
		"j", "0", "k", "false", "m", "false")
	c.Body = m.Body
	_, err := call(ctx, r.sends[producer%len(r.sends)], c)
	return err
}

// End implements [Broker].
func (r *Remote) End(ctx context.Context, queue int32) (int64, error) {
	answer, err := call(ctx, r.pulls, request(remoting.GetMaxOffset, "topic", Topic, "queueId", decimal(queue)))
	if err != nil {
		return 0, err
	}
	offset, _ := answer.Fields.Get("offset")
	return strconv.ParseInt(offset, 10, 64)
}

// Consume implements [Broker]. It fails if a message is skipped.
func (r *Remote) Consume(ctx context.Context, group string, queue int32, at int64, use func(*message.View)) error {
	group += r.suffix
	const commit, suspend, subscription = 1, 2, 4 // source: PullSysFlag
	var record message.View
	for {
		offset := decimal(at)
		answer, err := r.pulls.Call(ctx, request(remoting.PullMessage, "consumerGroup", group,
			"topic", Topic, "queueId", decimal(queue), "queueOffset", offset, "commitOffset", offset,
			"maxMsgNums", "32", "sysFlag", decimal(commit|suspend|subscription), "suspendTimeoutMillis", "15000",
			"subscription", "*", "subVersion", "0", "expressionType", "TAG"))
		if err != nil {
			return err
		}
		if answer.Code == remoting.TopicNotExist { // a slave of RocketMQ says so at times; its clients ask again
			continue
		}
		if next, _ := answer.Fields.Get("nextBeginOffset"); answer.Code != remoting.Success && next != offset {
			return refusal(answer)
		}
		for records := answer.Body; len(records) > 0; at++ {
			if record, err = message.Decode(records); err != nil {
				return err
			}
			if record.QueueOffset() != at {
				return fmt.Errorf("queue %d: received message %d instead of %d", queue, record.QueueOffset(), at)
			}
			use(&record)
			records = records[len(record.Raw()):]
		}
	}
}
