package pop

import (
	"slices"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/node/workqueue"
)

// propHandle is the property in which clients keep the receipt handle. Source: MessageConst.
const propHandle = "POP_CK"

// resultBytes is the size from which a result gets no further messages.
const resultBytes = 4 << 20

// Result contains the messages of a pop or a peek.
type Result struct {
	At        time.Time // when the queues were read
	Body      []byte    // copies of the records
	Messages  int
	Rest      int64    // messages that were never popped
	Leased    []Leased // of each queue with messages; nil after a peek
	Forwarded bool     // a message was sent with the handle of an earlier pop
	// Remark says why a queue with further messages gave none of them. It is empty unless a limit is reached, or
	// a peek has skipped a corrupt message.
	Remark string

	confirmations []*workqueue.Confirmation // of the leases of an ordered pop

	isTight bool // a batch had no room, so the result ends after its first message
	isAlone bool // its message is in its last attempt, so it gets no other
}

// Leased lists the leased messages of one queue.
type Leased struct {
	Topic   string
	Queue   int32
	Offsets []int64 // ascending, like the records in the body
	sizes   []int   // of those records
}

// room returns how many messages may still be added, if the request allows limit.
func (r *Result) room(limit int) int {
	switch {
	case len(r.Body) >= resultBytes || r.isAlone:
		return 0
	case r.isTight:
		return max(1-r.Messages, 0)
	}
	return limit - r.Messages
}

// add copies the records of a batch, and adds their earlier attempts to their reconsume times. The batches of a queue
// must follow each other.
func (r *Result) add(batch *workqueue.Batch) error {
	body := slices.Grow(r.Body, int(batch.Bytes))
	var added Leased
	err := getmessage.Guard(func() {
		for i, v := range batch.Records() {
			at := len(body)
			body = append(body, v.Raw()...)
			if batch.Leases != nil {
				framing.SetReconsumeTimes(body[at:], v.ReconsumeTimes()+int32(batch.Leases[i].Attempt-1))
				added.Topic, added.Queue = batch.Leases[i].Topic, batch.Leases[i].QueueID
				added.Offsets = append(added.Offsets, batch.Leases[i].Offset)
				added.sizes = append(added.sizes, len(body)-at)
				r.Forwarded = r.Forwarded || v.Property(propHandle) != nil
			}
		}
	})
	if err != nil {
		return err
	}
	end := len(r.Body)
	r.Body = body
	r.Messages += len(batch.Records())
	if added.Offsets != nil {
		r.merge(added, end)
	}
	return nil
}

// merge notes the leases of the records that follow a position in the body. Clients need one entry for each queue, and
// take its first offset for the lowest. Retries come in the order of their times, so merge sorts them in.
func (r *Result) merge(added Leased, position int) {
	if n := len(r.Leased); n == 0 || r.Leased[n-1].Queue != added.Queue || r.Leased[n-1].Topic != added.Topic {
		r.Leased = append(r.Leased, added)
		return
	}
	q := &r.Leased[len(r.Leased)-1]
	i, _ := slices.BinarySearch(q.Offsets, added.Offsets[0])
	if i < len(q.Offsets) {
		at := position
		for _, size := range q.sizes[i:] {
			at -= size
		}
		r.Body = slices.Insert(r.Body[:position], at, slices.Clone(r.Body[position:])...)
	}
	q.Offsets = slices.Insert(q.Offsets, i, added.Offsets...)
	q.sizes = slices.Insert(q.sizes, i, added.sizes...)
}
