// Package brokertest is the client of RocketMQ's protocol for tests. It makes requests, sends them, and reads answers.
//
//	conn := brokertest.Dial(t, address)
//	brokertest.Succeed(t, conn, brokertest.Send("Orders", 0, "body"))
//	answer := brokertest.Ask(t, conn, brokertest.Pull("billing", "Orders", 0, 0, "maxMsgNums", 1))
//
// Header fields are given as names and values in turn. A value may have any type, because the protocol carries its
// text, and tests also send invalid ones. The parameter more adds fields to a request, or replaces its defaults.
package brokertest

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
)

// Request returns a request with exactly the given fields.
func Request(code int32, body string, fields ...any) *remoting.Command {
	request := &remoting.Command{Code: code, Version: remoting.Version, Body: []byte(body)}
	for pair := range slices.Chunk(fields, 2) {
		request.Fields.Set(pair[0].(string), fmt.Sprint(pair[1]))
	}
	return request
}

// with adds or replaces fields. A name that occurred twice would make the signature of the request invalid.
func with(more []any, request *remoting.Command) *remoting.Command {
	for pair := range slices.Chunk(more, 2) {
		name := pair[0].(string)
		request.Fields = slices.DeleteFunc(request.Fields, func(f remoting.Field) bool { return f.Name == name })
		request.Fields.Set(name, fmt.Sprint(pair[1]))
	}
	return request
}

// Send returns the request that stores a message. Its fields have the short names of SendMessageRequestHeaderV2: "d" is
// the number of queues if the topic is new, "f" the system flag, "g" the born timestamp, and "i" the [Properties].
func Send(topic string, queue int, body string, more ...any) *remoting.Command {
	return with(more, Request(remoting.SendMessageV2, body,
		"a", "producers", "b", topic, "c", "TBW102", "d", 4, "e", queue, "f", 0, "g", 1, "h", 0))
}

// SendBatch is [Send] for the joined results of [BatchMember].
func SendBatch(topic string, queue int, members string, more ...any) *remoting.Command {
	request := Send(topic, queue, members, more...)
	request.Code = remoting.SendBatchMessage
	return request
}

// BatchMember encodes one message of a batch. Source: MessageDecoder.encodeMessage.
func BatchMember(body string, flag int, properties ...string) string {
	const overhead, magic, checksum = 22, 0, 0
	text := Properties(properties...)
	var b []byte
	for _, n := range []int{overhead + len(body) + len(text), magic, checksum, flag, len(body)} {
		b = binary.BigEndian.AppendUint32(b, uint32(n))
	}
	b = append(b, body...)
	return string(binary.BigEndian.AppendUint16(b, uint16(len(text)))) + text
}

// Properties encodes the properties of a message, given as names and values in turn.
func Properties(pairs ...string) string {
	var text strings.Builder
	for pair := range slices.Chunk(pairs, 2) {
		text.WriteString(pair[0] + "\x01" + pair[1] + "\x02")
	}
	return text.String()
}

const pullWaits, pullHasSubscription = 2, 4 // source: PullSysFlag

// Pull returns the request for up to 32 messages with any tag. It neither waits nor commits.
func Pull(group, topic string, queue int, offset int64, more ...any) *remoting.Command {
	return with(more, Request(remoting.PullMessage, "", "consumerGroup", group, "topic", topic, "queueId", queue,
		"queueOffset", offset, "maxMsgNums", 32, "sysFlag", pullHasSubscription, "commitOffset", 0,
		"suspendTimeoutMillis", 0, "subscription", "*", "subVersion", 0))
}

// LongPoll is a [Pull] that waits for a message.
func LongPoll(group, topic string, queue int, offset int64, wait time.Duration, more ...any) *remoting.Command {
	return with(more, Pull(group, topic, queue, offset,
		"sysFlag", pullWaits|pullHasSubscription, "suspendTimeoutMillis", wait.Milliseconds()))
}

// SendBack returns the request with which a group gives back the message at a physical offset. The delay level -1 makes
// it a dead letter.
func SendBack(group string, offset int64, delayLevel int, more ...any) *remoting.Command {
	return with(more, Request(remoting.ConsumerSendBack, "",
		"group", group, "offset", offset, "delayLevel", delayLevel))
}

// Commit returns the request that sets the offset of a group.
func Commit(group, topic string, queue int, offset int64) *remoting.Command {
	return Request(remoting.UpdateConsumerOffset, "",
		"consumerGroup", group, "topic", topic, "queueId", queue, "commitOffset", offset)
}

// Committed returns the request for the offset of a group. The answer has it in the field "offset".
func Committed(group, topic string, queue int, more ...any) *remoting.Command {
	return with(more, Request(remoting.QueryConsumerOffset, "",
		"consumerGroup", group, "topic", topic, "queueId", queue))
}

// QueueEnd returns the request for the end of a queue. The answer has it in the field "offset".
func QueueEnd(topic string, queue int) *remoting.Command {
	return Request(remoting.GetMaxOffset, "", "topic", topic, "queueId", queue)
}

// CreateTopic returns the request that creates or changes a topic, which clients may read and write.
func CreateTopic(topic string, queues int, more ...any) *remoting.Command {
	return with(more, Request(remoting.UpdateAndCreateTopic, "",
		"topic", topic, "readQueueNums", queues, "writeQueueNums", queues, "perm", 6))
}
