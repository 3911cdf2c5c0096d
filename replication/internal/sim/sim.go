// Package sim runs the core of replication in a deterministic model of nodes, disks, a network and a lease. A seed
// draws a configuration and a history, and repeats it exactly.
//
// A history has three parts:
//
//  1. Producers write while faults strike at random.
//  2. Some nodes stay faulty. Writes must resume within a bound.
//  3. All faults end. The nodes must agree on one master and one log.
//
// In each fourth history, copies of all stores then start at other addresses: see staging.go. In half of those
// with a lease, the group is at last founded again: see founding.go.
//
// The rules of safety in oracle.go are checked after each step. A record stands for its bytes, and takes one unit of
// the physical offset.
//
// ./check --all runs 2,500 histories, and --full 10,000 more. A failure names its seed. These commands run more, and
// repeat one:
//
//	go test ./replication/internal/sim -run TestHistories -timeout 0 -sim.histories 1000000
//	go test ./replication/internal/sim -run TestHistories -sim.trace -sim.seed 42
//
// Most guards of the core are backed by another one, so no history fails if one is missing. A new guard therefore also
// needs a scripted test in the core. Command mutation finds the guards that lack one.
package sim

import (
	"container/heap"
	"fmt"
	"io"
	"math/rand/v2"
	"regexp"
	"runtime/debug"
	"time"

	"github.com/warmlog/warmlog/replication/internal/core"
)

const (
	// deadAfter is the usual timeout of a node, and the longest one.
	deadAfter = 2 * time.Second
	// tickInterval is the time between two looks of a node at its timeouts, if no event comes earlier.
	tickInterval  = 250 * time.Millisecond
	writeInterval = 400 * time.Millisecond
)

// world is the state of one history.
type world struct {
	setup
	rand   *rand.Rand
	now    core.Time
	queue  queue
	serial int // orders events of the same time, and makes IDs

	nodes []*node
	cut   [maxNodes][maxNodes]bool // nothing arrives between two nodes
	lease lease
	// pastLeases are the states that the lease has had with a set. While leaseDown is set, no node reaches it.
	pastLeases []lease
	leaseDown  bool
	hasVoters  bool     // see core.Config.LeaseDropsAddresses
	originals  []string // the addresses of the nodes before their stores were copied
	// peers are the Config.Peers of all nodes, once the group is founded again. heritage has their disks at that time,
	// until a node leads.
	peers    []string
	heritage []disk
	// bearers has the node of each member that the lease may have. Its name and address may belong to another one now.
	bearers map[core.Member]*node
	oracle  oracle
	ambush  ambush
	// minAcks and maxAcks are the extremes of the numbers of acks that nodes were given.
	minAcks, maxAcks int
	// hasDefault: a node has had the default number. hasNamed: a node was given a number.
	hasDefault, hasNamed bool

	totals  Totals
	trace   io.Writer // nil: none
	failure error
}

const maxNodes = 5

// Run runs the history of a seed, and returns the first rule that it breaks. It describes each step to trace, unless
// that is nil.
func Run(seed uint64, trace io.Writer) (_ Totals, err error) {
	defer func() {
		if cause := recover(); cause != nil { // the caller knows the seed
			err = fmt.Errorf("panic: %v\n%s", cause, debug.Stack())
		}
	}()
	w := &world{rand: rand.New(rand.NewPCG(seed, 0)), now: time.Second, trace: trace}
	w.totals.Reached, w.oracle.isRead, w.oracle.losers = map[Rare]int64{}, map[int]bool{}, map[int]uint8{}
	w.bearers = map[core.Member]*node{}
	w.drawSetup()
	w.logf(nil, "%+v", w.setup)
	for i := range w.setup.nodes {
		w.nodes = append(w.nodes, newNode(w, i))
	}
	for _, n := range w.nodes {
		n.start(false)
	}
	w.every(writeInterval, w.produce)
	for _, part := range []func(){w.formGroup, w.strike, w.resume, w.converge, w.stage, w.refound} {
		if w.failure == nil {
			part()
		}
	}
	w.totals.Histories, w.totals.Time = 1, w.now
	return w.totals, w.failure
}

// chance returns true in one of n calls.
func (w *world) chance(n int) bool { return w.rand.IntN(n) == 0 }

func (w *world) between(least, most time.Duration) time.Duration {
	return least + time.Duration(w.rand.Int64N(int64(most-least)+1))
}

func (w *world) anyNode() *node { return w.nodes[w.rand.IntN(len(w.nodes))] }

func (w *world) unique() int {
	w.serial++
	return w.serial
}

// fail ends the history with a broken rule.
func (w *world) fail(rule Rule, format string, args ...any) {
	if w.failure == nil {
		w.failure = fmt.Errorf("%w: at %v: %s", rule, w.now, fmt.Sprintf(format, args...))
	}
}

// logf adds a line about a node, or about the world, to the trace.
func (w *world) logf(n *node, format string, args ...any) {
	if w.trace == nil || w.failure != nil {
		return
	}
	name := "-"
	if n != nil {
		name = n.name
	}
	line := pointer.ReplaceAllString(fmt.Sprintf(format, args...), "&")
	fmt.Fprintf(w.trace, "%8.3f %s %s\n", w.now.Seconds(), name, line)
}

// pointer matches the addresses of values, which differ between two runs of one history.
var pointer = regexp.MustCompile(`0x[0-9a-f]+`)

// after calls a function after a time.
func (w *world) after(d time.Duration, f func()) { w.queue.push(timer{w.now + d, w.unique(), f}) }

// every calls a function again and again.
func (w *world) every(d time.Duration, f func()) {
	var again func()
	again = func() {
		f()
		w.after(d, again)
	}
	w.after(d, again)
}

// runUntil runs the world until a condition holds, for a time at most. It reports whether the condition holds.
func (w *world) runUntil(limit time.Duration, condition func() bool) bool {
	for end := w.now + limit; w.now < end && w.failure == nil; {
		if condition() {
			return true
		}
		w.runFor(min(tickInterval, end-w.now))
	}
	return w.failure == nil && condition()
}

// runFor runs the world for a time, or until an ambush has caught a node.
func (w *world) runFor(d time.Duration) {
	end := w.now + d
	for w.failure == nil && len(w.queue) > 0 && w.queue[0].at <= end {
		next := w.queue.pop()
		w.now = next.at
		next.run()
		w.checkOneLeader()
		if w.ambush.caught != nil {
			return
		}
	}
	w.now = end
}

// timer is a future event.
type timer struct {
	at     core.Time
	serial int
	run    func()
}

// queue is a heap of timers. Its push and pop avoid the allocations of those of package heap.
type queue []timer

func (q queue) Len() int      { return len(q) }
func (q queue) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q queue) Less(i, j int) bool {
	return q[i].at < q[j].at || q[i].at == q[j].at && q[i].serial < q[j].serial
}
func (q *queue) Push(t any) { *q = append(*q, t.(timer)) }
func (q *queue) Pop() any {
	*q = (*q)[:len(*q)-1]
	return nil
}

func (q *queue) push(t timer) {
	*q = append(*q, t)
	heap.Fix(q, len(*q)-1)
}

func (q *queue) pop() timer {
	first := (*q)[0]
	heap.Pop(q)
	return first
}
