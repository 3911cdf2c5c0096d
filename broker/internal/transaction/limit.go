package transaction

import (
	"context"
	"slices"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/internal/quota"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/store/work"
)

// place has the queue offset and the physical offset of an original half message.
type place struct{ offset, physical int64 }

// Limit returns the limit of open transactions.
func (c *Coordinator) Limit() *quota.Limit { return &c.owners.Limit }

// Count returns the number of open transactions. It can be a round of checks old.
func (c *Coordinator) Count() int { return max(int(c.counted.Load()), c.owners.Len()) }

// Reserve counts a new transaction for its owner, or refuses it. Unless it fails, the caller must call appended with
// the place of the half message, or with none.
func (c *Coordinator) Reserve(owner quota.Owner) (appended func([]warmlog.Appended), err error) {
	charge := quota.Charge{Owner: owner, Amount: 1}
	if err := c.owners.Reserve(charge, c.Count()); err != nil {
		return nil, unavailable(err)
	}
	return func(stored []warmlog.Appended) {
		if len(stored) == 0 || stored[0].Size == 0 {
			c.owners.Cancel(charge)
			return
		}
		c.owners.Bind(place{stored[0].QueueOffset, stored[0].PhysicalOffset}, charge)
	}, nil
}

// unavailable gives the refusal of a limit the code after which producers try another broker.
func unavailable(err error) error { return protocol.Refuse(remoting.ServiceNotAvailable, "%v", err) }

// setCount stores the number of open transactions. It frees the owners of those that have ended unnoticed: at another
// master, or because their half message is lost.
func (c *Coordinator) setCount(ctx context.Context, open int64) {
	c.counted.Store(open)
	if int64(c.owners.Len()) <= open {
		return
	}
	c.owners.Prune(func(all []place) (ended []place) {
		_ = c.o.Journal.Do(ctx, work.Class{}, func(st *journal.State) error { // the next round retries
			ended = slices.DeleteFunc(all, func(p place) bool { return isOpen(st, p) })
			return nil
		})
		return ended
	})
}

func isOpen(st *journal.State, p place) bool {
	_, isLeased := st.Table(leases).Get(p.offset)
	_, isCopied := st.Table(copies).Get(p.physical)
	_, isCompleted := st.Table(completed).Get(p.offset)
	next, _ := st.Table(cursor).First()
	return isLeased || isCopied || p.offset >= next.Value && !isCompleted
}
