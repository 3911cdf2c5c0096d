package pop

import (
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/message"
)

const (
	// maxResultBytes is the size from which a result gets no messages of further queues.
	maxResultBytes = 256 << 10
	// propHandle is the property in which clients keep the receipt handle. Source: MessageConst.
	propHandle = "POP_CK"
)

// Result contains the messages of a pop or a peek.
type Result struct {
	At        time.Time // when the queues were read
	Body      []byte    // copies of the records
	Messages  int
	Rest      int64    // messages that were never popped
	Leased    []Leased // of each queue with messages; nil after a peek
	Forwarded bool     // a message was sent with the handle of an earlier pop
}

// Leased lists the leased messages of one queue.
type Leased struct {
	Queue   int32
	Offsets []int64
}

// room returns how many messages may still be added, if the request allows limit.
func (r *Result) room(limit int) int {
	if len(r.Body) >= maxResultBytes {
		return 0
	}
	return limit - r.Messages
}

// add copies the records of a batch, and adds their earlier attempts to their reconsume times.
func (r *Result) add(batch *group.Batch) error {
	body := r.Body
	var offsets []int64
	err := getmessage.Guard(func() {
		for i, v := range batch.Records() {
			at := len(body)
			body = append(body, v.Raw()...)
			if batch.Leases != nil {
				message.SetReconsumeTimes(body[at:], v.ReconsumeTimes()+int32(batch.Leases[i].Attempt-1))
				offsets = append(offsets, batch.Leases[i].Offset)
				r.Forwarded = r.Forwarded || v.Property(propHandle) != nil
			}
		}
	})
	if err != nil {
		return err
	}
	r.Body = body
	r.Messages += len(batch.Records())
	if offsets != nil {
		r.Leased = append(r.Leased, Leased{batch.Leases[0].QueueID, offsets})
	}
	return nil
}
