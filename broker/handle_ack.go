package broker

import (
	"cmp"
	"encoding/json"
	"errors"
	"math/bits"
	"strconv"
	"strings"
	"time"

	"github.com/warmlog/warmlog/broker/internal/pop"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/node/workqueue"
)

const (
	// maxHandle is enough for the numbers of a receipt handle and the name of a broker.
	maxHandle = 1 << 10 // bytes
	// maxBatchAcks limits the messages of a batch of acknowledgements, each of which takes one bit of the request.
	maxBatchAcks = 1 << 16
	// ackBytes is the approximate memory for acknowledging a message.
	ackBytes = 256
)

// setHandle sets the fields from which a client builds receipt handles.
func setHandle(answer *remoting.Command, at time.Time, invisible time.Duration, token int64) {
	answer.Fields.Set("popTime", strconv.FormatInt(at.UnixMilli(), 10))
	answer.Fields.Set("invisibleTime", strconv.FormatInt(invisible.Milliseconds(), 10))
	answer.Fields.Set("reviveQid", strconv.FormatInt(token, 10))
}

// parseLease returns the lease of a request with a receipt handle. A handle begins with an offset and the three fields
// of setHandle. Source: ExtraInfoUtil.
func parseLease(h *protocol.Header) (pop.Target, workqueue.Lease) {
	t := parsePopTarget(h)
	handle := h.String("extraInfo")
	token := ""
	if parts := strings.Fields(handle[:min(len(handle), maxHandle)]); len(parts) > 3 {
		token = parts[3]
	}
	return t, workqueue.Lease{
		Topic:   t.Topic,
		QueueID: t.Queue,
		Offset:  h.Int64("offset"),
		Token:   h.ParseInt("extraInfo[3]", token, 32),
	}
}

// ack handles ACK_MESSAGE. As in RocketMQ, an old handle of an existing message succeeds without effect: the client may
// repeat a request whose answer was lost. Source: AckMessageProcessor.
func (b *Broker) ack(r *remoting.Request, _ *remoting.Command) error {
	h := protocol.Header{Fields: r.Fields}
	t, lease := parseLease(&h)
	if h.Err != nil {
		return h.Err
	}
	if err := b.pops.Ack(b.ctx, t, lease); !errors.Is(err, workqueue.ErrStale) {
		return err
	}
	low, high, err := b.offsets.Bounds(t.Topic, t.Queue)
	if err == nil && lease.Offset < low { // the pop may have fetched the message from a slave
		low, high, err = b.offsets.ReadableFrom(t.Topic, t.Queue, lease.Offset)
	}
	if err == nil && (lease.Offset < low || lease.Offset >= high) {
		return protocol.Refuse(remoting.NoMessage, "offset %d is not in queue %s/%d, which has %d to %d",
			lease.Offset, t.Topic, t.Queue, low, high)
	}
	return err
}

// batchAcks is the body of BATCH_ACK_MESSAGE. Source: BatchAckMessageRequestBody.
type batchAcks struct{ Acks []queueAcks }

// queueAcks acknowledges messages of one pop in one queue. Source: BatchAck.
type queueAcks struct {
	Group string `json:"c"`
	Topic string `json:"t"`
	Retry string `json:"r"` // "1" or "2": the messages are in a retry topic
	Queue int32  `json:"q"`
	Token int64  `json:"rq"`
	Start int64  `json:"so"`
	Bits  []byte `json:"b"` // bit i, in little-endian order, acknowledges the offset Start+i
}

// UnmarshalJSON accepts the short and the long name of each field.
func (a *queueAcks) UnmarshalJSON(text []byte) error {
	var long struct {
		Group string `json:"consumerGroup"`
		Topic string `json:"topic"`
		Retry string `json:"retry"`
		Queue int32  `json:"queueId"`
		Token int64  `json:"reviveQueueId"`
		Start int64  `json:"startOffset"`
		Bits  []byte `json:"bitSet"`
	}
	if err := json.Unmarshal(text, &long); err != nil {
		return err
	}
	*a = queueAcks(long)
	type short queueAcks // without this method
	return json.Unmarshal(text, (*short)(a))
}

// batchAck handles BATCH_ACK_MESSAGE. It ignores old handles. The refusal of one queue does not affect the others.
func (b *Broker) batchAck(r *remoting.Request, _ *remoting.Command) error {
	var body batchAcks
	if err := protocol.Unmarshal(r.Body, &body); err != nil {
		return err
	}
	n := 0
	for _, a := range body.Acks {
		for _, set := range a.Bits {
			n += bits.OnesCount8(set)
		}
	}
	if n == 0 || n > maxBatchAcks {
		return protocol.Refuse(remoting.NoMessage, "field acks has %d messages, must have 1 to %d", n, maxBatchAcks)
	}
	if err := r.Ticket().AddMemory(n * ackBytes); err != nil {
		return err
	}
	queues := map[pop.Target][]workqueue.Lease{}
	for _, a := range body.Acks {
		t := pop.Target{Group: a.Group, Topic: pop.TopicOfKind(a.Retry, a.Group, a.Topic), Queue: a.Queue}
		if _, exists := b.tables.Topic(t.Topic); !exists && t.Topic != a.Topic { // an old handle
			continue
		}
		for i := range 8 * len(a.Bits) {
			if a.Bits[i/8]>>(i%8)&1 != 0 {
				lease := workqueue.Lease{Topic: t.Topic, QueueID: a.Queue, Offset: a.Start + int64(i), Token: a.Token}
				queues[t] = append(queues[t], lease)
			}
		}
	}
	var failure error
	for t, leases := range queues {
		if err := b.pops.Ack(b.ctx, t, leases...); !errors.Is(err, workqueue.ErrStale) {
			failure = cmp.Or(failure, err)
		}
	}
	return failure
}

// changeInvisibleTime handles CHANGE_MESSAGE_INVISIBLETIME, with which clients renew a lease or delay a retry. The old
// handle stays valid. Source: ChangeInvisibleTimeProcessor.
func (b *Broker) changeInvisibleTime(r *remoting.Request, answer *remoting.Command) error {
	h := protocol.Header{Fields: r.Fields}
	t, lease := parseLease(&h)
	invisible := milliseconds(h.Int64("invisibleTime"), maxInvisible)
	if h.Err != nil {
		return h.Err
	}
	setHandle(answer, b.store.Now(), invisible, lease.Token) // clients decode the fields of errors, too
	err := b.pops.Extend(b.ctx, t, lease, invisible)
	if errors.Is(err, workqueue.ErrStale) {
		return protocol.Refuse(remoting.NoMessage, "%v", err)
	}
	return err
}
