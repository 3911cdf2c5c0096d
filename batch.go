package warmlog

import (
	"sync"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/store/acks"
	"github.com/warmlog/warmlog/internal/store/dedup"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// appendBatch holds the messages of one append.
type appendBatch struct {
	buf     []byte // encoded records
	ends    []int  // end of each record in buf
	records []commitlog.Record
	queues  []*consumequeue.Queue
	// replicas have admitted the messages. nil: appends wait for no other store.
	replicas  *replicas
	expected  *generation.Expectation // nil: none
	key       *batchKey               // nil: none
	keys      dedup.Batch             // empty without deduplication
	end       int64                   // physical offset that the append waits for, once it is written
	isMarked  bool                    // a record in buf names the call
	hasTable  bool                    // a record in buf changes a table
	buffered  bool                    // acks writes the records, unless replicas wait for them
	async     *acks.Ack               // of PutAsync, which waits for the batch; nil: the caller waits
	tablesErr error                   // why the tables have refused the batch
	admission
}

// admission selects the limits that apply to an append.
type admission struct {
	class     work.Class
	call      work.Call        // that a node has forwarded, or the zero value
	submitted bool             // by inner.Submit
	commit    *message.Message // the record of PutOptions.Commit, or nil
	inherited inheritedKeys    // of the results of that commit; nil until they have duplicates
	term      int64            // in which that commit was checked
	deleted   func([]Deletion) // if not nil, gets the tombstones of each deletion record, under the appender's lock
	isDrop    bool             // the batch deletes the queue of a table
	drains    bool             // see retryWithInput
	ended     error            // of admitContext
	refusal   error            // why the batch must write nothing, so that only duplicates succeed: see tryWrite

	hasCarrier bool // a record of its own names the call: see withCarrier
	isPassed   bool // see parts.SetCall
	isCheck    bool // another store may write the batch, and the topics of this one may be out of date
}

func (a *admission) rule() *work.Rule { return a.class.Origin.Rule() }

var batches = sync.Pool{New: func() any { return new(appendBatch) }}

// maxPooled is the largest buffer that is reused, in bytes.
const maxPooled = 1 << 20

func (b *appendBatch) giveBack() {
	if cap(b.buf) > maxPooled || cap(b.records) > maxPooled/64 {
		return
	}
	b.admission, b.expected, b.key = admission{}, nil, nil
	b.buffered, b.async = false, nil
	b.dropRecords()
	batches.Put(b)
}

// dropRecords removes what an attempt to write has added.
func (b *appendBatch) dropRecords() {
	b.keys.Reset()
	b.isMarked, b.hasTable, b.tablesErr = false, false, nil
	clear(b.records)
	clear(b.queues)
	b.buf, b.ends, b.records, b.queues, b.replicas = b.buf[:0], b.ends[:0], b.records[:0], b.queues[:0], nil
}

func (b *appendBatch) result(i int) (at Appended) {
	b.place(i, &at)
	return at
}

// place is result without a copy, which would have to wait until the processor has stored each field.
func (b *appendBatch) place(i int, at *Appended) {
	if p, isDuplicate := b.keys.Original(i); isDuplicate {
		*at = Appended{
			QueueOffset: p.QueueOffset, PhysicalOffset: p.Physical, Size: p.Size, StoreTimestamp: p.Time,
			QueueID: p.Queue, Duplicate: true,
		}
		return
	}
	p := &b.records[i]
	v := message.ViewOf(p.Data)
	at.QueueOffset, at.PhysicalOffset, at.StoreTimestamp = p.QueueOffset, p.Offset, p.StoreTime
	at.Size, at.QueueID = v.Size(), v.QueueID()
}

// isQueued reports whether a message gets an entry in its queue.
func isQueued(m *message.Message) bool {
	t := m.SysFlag & message.SysFlagTransactionMask
	return t == 0 || t == message.SysFlagCommit
}

// putFunc is Append or Buffer of the appender.
type putFunc func(*commitlog.Appender, []commitlog.Record, int64) error
