package broker

import (
	"time"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/node/router"
)

// maxHangingReads limits the reads that continue after their pull was answered. No connection is charged for them.
const maxHangingReads = 256

// readWatched is read with a time limit at a slave. RocketMQ's clients repeat a pull that has timed out at the same
// broker, so they would never leave a slave whose disk hangs. A read cannot be interrupted, so a timer sends the
// consumer to the master. inTime is false if it has answered the pull.
func (p *pullRequest) readWatched(batch *getmessage.Batch) (inTime bool, err error) {
	b := p.b
	if !b.router.SendsHome() {
		return true, p.read(batch)
	}
	if b.hangingReads.Load() >= maxHangingReads {
		return true, protocol.Refuse(remoting.SystemBusy, "%d reads hang: check the disk", maxHangingReads)
	}
	id := p.ID
	id.Offset = p.Request.Offset // the consumer may have been moved
	answered := make(chan bool, 1)
	timer := time.AfterFunc(router.MaxSlaveAnswer, func() {
		leaves := b.router.TryMaster(id)
		if leaves {
			b.hangingReads.Add(1)
			_ = p.ticket.Answer(retryAtMaster(id, "the read of this slave hangs")) // fails if the client has left
		}
		answered <- leaves
	})
	err = p.read(batch)
	if timer.Stop() || !<-answered {
		return true, err
	}
	b.hangingReads.Add(-1)
	return false, nil
}
