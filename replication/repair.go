package replication

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/warmlog/warmlog/internal/files/corrupt"
	"github.com/warmlog/warmlog/internal/store/repair"
)

// reviewInterval is the interval at which a node looks for work while its log has corrupt ranges.
const reviewInterval = time.Second

// repairs replaces the corrupt records of a node's log by those of the nodes that it is connected with. A master asks
// its slaves, and a slave its master. So a record reaches each log from any other one, also from a slave that does not
// listen.
type repairs struct {
	n     *Node
	store *repair.Repairer
	again chan struct{} // a donor is new, or has new records

	mu     sync.Mutex
	donors []*donor // guarded by mu
}

func newRepairs(n *Node) *repairs {
	return &repairs{n: n, store: n.log.Repair, again: make(chan struct{}, 1)}
}

// run repairs the log until ctx ends.
func (r *repairs) run(ctx context.Context) {
	announced := r.store.Patches()
	for ctx.Err() == nil {
		r.store.AskAll(ctx, func(listed corrupt.Range) { r.ask(ctx, listed, nil) })
		for _, d := range r.connected() {
			for _, record := range d.takeCorrected() {
				r.askOne(ctx, d, record)
			}
		}
		if patches := r.store.Patches(); patches != announced {
			announced = patches
			for _, d := range r.connected() {
				d.announceRepair()
			}
		}
		var later <-chan time.Time
		if len(r.store.List().All()) > 0 {
			later = time.After(reviewInterval)
		}
		select {
		case <-r.store.Changed():
		case <-r.again:
		case <-later:
		case <-ctx.Done():
		}
	}
}

// ask repairs a range from the donors, except the one of a link.
func (r *repairs) ask(ctx context.Context, listed corrupt.Range, except *link) {
	for _, d := range r.connected() {
		if d.link != except {
			r.askOne(ctx, d, listed)
		}
	}
}

func (r *repairs) askOne(ctx context.Context, d *donor, listed corrupt.Range) {
	if err := d.repair(ctx, listed); err != nil && ctx.Err() == nil && d.ctx.Err() == nil {
		r.store.List().Lines.Log(r.n.o.Logger, slog.LevelWarn, "cannot repair the log from a replica",
			"offset", listed.From, "replica", d.link.peer.name, "error", err)
	}
}

func (r *repairs) connected() []*donor {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.donors)
}

func (r *repairs) add(d *donor) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.donors = append(r.donors, d)
	d.disconnect = r.store.Connect(d.replica.Name)
	r.wake()
}

func (r *repairs) remove(d *donor) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.donors = slices.DeleteFunc(r.donors, func(other *donor) bool { return other == d })
	d.disconnect()
}

func (r *repairs) wake() { signal(r.again) }

// signal fills a channel with a capacity of one, unless it is full.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
