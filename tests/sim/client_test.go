//go:build linux

package sim_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/node"
)

const (
	callTimeout = 5 * time.Second
	patience    = 10 * time.Second // of a client that looks for the master
	window      = 25 * time.Second // of deduplication; longer than any client retries
)

// lostAnswers is the number of requests for each one whose answer is lost although the node lives.
const lostAnswers = 30

var (
	errDown       = errors.New("the node is down")
	errLostAnswer = errors.New("the connection has broken before the answer")
)

// request is what a client asks of a node.
type request = func(context.Context, *process) error

// configure changes the options of each node.
func (r *run) configure(change func(*machine, *node.Options)) { r.options = append(r.options, change) }

// prepare makes a request at the first master, before the operations begin.
func (r *run) prepare(do request) { r.preparations = append(r.preparations, do) }

// operation repeats a step of a client with pauses of up to a time. It rests while the rules are checked.
func (r *run) operation(pause time.Duration, step func()) {
	r.clients = append(r.clients, func() {
		for {
			time.Sleep(rand.N(pause * r.round.slowdown))
			if !r.round.areClientsPaused {
				r.busy++
				step()
				r.busy--
			}
		}
	})
}

// concurrently runs a step several times at once.
func concurrently(n int, step func()) {
	var all sync.WaitGroup
	for range n {
		all.Go(step)
	}
	all.Wait()
}

// remote repeats a step of a consumer in another process. After an error it pauses.
func (r *run) remote(step func() error) {
	r.clients = append(r.clients, func() {
		for {
			if step() != nil {
				time.Sleep(time.Second)
			}
			r.dawdle(r.ctx)
		}
	})
}

// embedded runs a consumer in each process. open is called before retention begins, and returns the step to repeat.
// After an error the consumer pauses.
func (r *run) embedded(open func(*process) (step func() error)) {
	r.loops = append(r.loops, func(p *process) {
		step := open(p)
		p.loops.Go(func() {
			for p.ctx.Err() == nil && !p.isDead {
				if step() != nil {
					wake.Pause(p.ctx, time.Second)
				}
				r.dawdle(p.ctx)
			}
		})
	})
}

// dawdle lets a consumer take time, and now and then fall behind.
func (r *run) dawdle(ctx context.Context) {
	for r.round.areConsumersStopped && wake.Pause(ctx, time.Second) {
	}
	if chance(100) && !r.round.areClientsPaused {
		wake.Pause(ctx, 12*time.Second)
	} else if chance(3) {
		wake.Pause(ctx, 50*time.Millisecond)
	}
}

// call sends a request to a node. Its answer is lost if the process dies, and now and then by chance: the node has
// then executed the request, and the client cannot know that.
func (m *machine) call(ctx context.Context, do request) error {
	time.Sleep(latency)
	p := m.serving
	if p == nil {
		return errDown
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	defer context.AfterFunc(p.ctx, cancel)()
	m.r.observe()
	err := do(ctx, p)
	m.r.observe()
	if p.isDead {
		return errDown
	}
	if chance(lostAnswers) && !m.r.round.areClientsPaused && !isOmitted("lost-answers") {
		m.r.log("%s: an answer is lost", m.name)
		return errLostAnswer
	}
	return err
}

// finalError is the error of a request that must not be repeated.
type finalError struct{ error }

func (e finalError) Unwrap() error { return e.error }

// finalUnlessSlave makes a client repeat a request only until it has reached a master.
func finalUnlessSlave(err error) error {
	if err == nil || errors.Is(err, warmlog.ErrRole) {
		return err
	}
	return finalError{err}
}

// atMaster tries the nodes in turn until one succeeds. It may meet a master that was replaced.
func (r *run) atMaster(do request) error {
	began, first := time.Now(), rand.N(len(r.machines))
	for pause := 50 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		var all []error
		for i := range r.machines {
			err := r.machines[(first+i)%len(r.machines)].call(r.ctx, do)
			if _, isFinal := errors.AsType[finalError](err); err == nil || isFinal {
				return err
			}
			if all = append(all, err); time.Since(began) > patience {
				return errors.Join(all...)
			}
		}
		time.Sleep(pause)
	}
}

// atAnyNode sends a request to one of the nodes.
func (r *run) atAnyNode(do request) error { return oneOf(r.machines...).call(r.ctx, do) }

// named returns the machine with a client address. The table of a client may name more nodes than the group has.
func (r *run) named(address string) *machine {
	if i := int(address[0] - 'a'); i < len(r.machines) {
		return r.machines[i]
	}
	return &machine{r: r} // never runs
}

// newTable returns a client's table of the nodes.
func newTable() *node.Table { return node.NewTable("a", "b", "c") }
