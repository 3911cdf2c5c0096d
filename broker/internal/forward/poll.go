package forward

import (
	"context"
	"fmt"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/wake"
)

// pollBytes is the approximate memory of the goroutine that waits for the answer to a poll.
const pollBytes = 8 << 10

// relayPoll passes the answer to a poll to the client, in the background. A poll that the master has not run returns to
// the end of the queue.
func (c *Client) relayPoll(f *Forwarder, master Master, w write, call *remoting.Call) {
	ticket := w.Ticket()
	if ticket.AddMemory(pollBytes) != nil { // the client has left
		return
	}
	f.done.Go(func() {
		ctx, cancel := context.WithTimeout(f.ctx, f.o.MaxPoll+f.o.Timeout)
		defer cancel()
		switch answer, err := call.Wait(ctx); {
		case err != nil:
			_ = ticket.Answer(refusal(fmt.Errorf("poll at the master at %s: %w", master.Address, err)))
		case !isNotRun(answer):
			f.outage.end()
			_ = ticket.Answer(answer) // fails if the client has left
		case time.Since(w.arrived) >= f.o.Hold:
			f.giveUp(w.Request, errNotAccepting)
		case ticket.AddMemory(-pollBytes) == nil:
			wake.Pause(f.ctx, retryPause)
			c.add(f, w)
		}
	})
}
