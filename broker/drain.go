package broker

import (
	"context"
	"time"
)

// noteLeading records that this broker is the master, or was until now.
func (b *Broker) noteLeading() {
	now := time.Now()
	b.lastLed.Store(&now)
}

// finishWrites refuses new writes, and sends the answers to the others. It waits only briefly for slaves and clients.
func (b *Broker) finishWrites() {
	ctx, cancel := context.WithTimeout(b.ctx, b.o.holdTime/3)
	defer cancel()
	b.forwarder.Finish(ctx)
	ctx, cancel = context.WithTimeout(b.ctx, b.o.holdTime/10)
	defer cancel()
	b.server.Flush(ctx)
}
