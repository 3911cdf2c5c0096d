package dispatch

import (
	"sync/atomic"

	"github.com/warmlog/warmlog/internal/files/reserve"
)

// TrimCost returns the disk space for one trim of each queue in the table, which it follows.
func (d *Dispatcher) TrimCost() *atomic.Int64 { return &d.trimCost }

// DescribeQueues returns what the reserve needs to count the disk space of queue entries.
func (d *Dispatcher) DescribeQueues() reserve.Queues {
	return reserve.Queues{
		FileSize: d.queueOptions.FileSize,
		Exists: func(topic []byte, id int32) bool {
			q := d.findQueue(topic, id)
			return q != nil && q.Exists()
		},
	}
}
