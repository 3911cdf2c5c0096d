package router

import (
	"slices"
	"sync"
	"time"

	"github.com/warmlog/warmlog/replication"
)

// A mark of an unknown, higher epoch means that another node has been promoted, or that the mark is from a log which no
// longer exists. In the first case this master must send the consumer away. In the second it must serve it, or the
// consumer would wait for ever. Both are safe: a consumer that this master serves is moved again at the other one.

// maxRefusal is how long a master that cannot tell the two cases apart refuses such marks. The other master may be lost
// for good.
const maxRefusal = time.Minute

// doubt is the time in which a master has kept getting marks of a higher epoch.
type doubt struct {
	mu          sync.Mutex
	since, last time.Time // guarded by mu
}

// hasLasted notes another mark, and reports whether they have arrived for maxRefusal.
func (d *doubt) hasLasted(now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if now.Sub(d.last) > 10*maxRefusal {
		d.since = now
	}
	d.last = now
	return now.Sub(d.since) >= maxRefusal
}

// isCurrent is offsets.Table.IsCurrent.
func (r *Router) isCurrent(epoch int64) bool {
	if !r.Leads() {
		return false
	}
	if r.options.HasLease || epoch <= r.replication.Epoch() {
		return true
	}
	return r.hasAllSlaves() || r.doubt.hasLasted(time.Now())
}

func (r *Router) hasAllSlaves() bool {
	isAway := func(s replication.Slave) bool { return !s.Connected }
	return len(r.replication.AbsentSlaves()) == 0 && !slices.ContainsFunc(r.replication.Status().Slaves, isAway)
}

// Consumed returns the offset below which the consumer of a pull needs no message, because its group has committed
// them. It is 0 if the consumer may be following a reset that this node lacks. Its mark shows that. For an offset
// without one, only a master with all its slaves can tell.
func (r *Router) Consumed(p *Pull) int64 {
	if p.Mark.IsZero() && !p.IsAtGroup && (!r.Leads() || !r.hasAllSlaves()) {
		return 0
	}
	at, table := p.Position(), r.options.Offsets.Current()
	offset, _ := table.Offset(at.Topic, at.Group, at.Queue)
	if table.Stamp(at.Topic, at.Group, at.Queue) != p.Mark.Stamp {
		return 0
	}
	return offset
}
