package node

import (
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog/internal/base/tasks"
	"github.com/warmlog/warmlog/message"
)

// Results collects the messages that the function of [Node.Consume] makes of one batch: see [ConsumeOptions].Results.
// The zero value is ready for use. Each loop needs its own.
type Results struct {
	messages []*message.Message
	inTurn   int32 // 1 while a loop will store or drop the messages; atomic, but users may copy an unused Results
}

// Add adds results, for any topics and queues. They may refer to the bytes of the batch, and must not change until the
// next call of the function. They are dropped if the function fails.
//
// If the function of a loop calls Add, and the options of that loop lack these Results, the loop still stores the
// messages. Each such call takes microseconds, and one from another goroutine goes unnoticed, so set the option.
func (r *Results) Add(ms ...*message.Message) {
	if atomic.LoadInt32(&r.inTurn) == 0 && len(ms) > 0 {
		if l, ok := loops.Load(tasks.GoroutineID()); ok {
			r = l.(*consumeLoop).results()
		}
	}
	r.messages = append(r.messages, ms...)
}

// results returns the results of a loop, and makes it exactly once if its options have none.
func (l *consumeLoop) results() *Results {
	if l.options.Results == nil {
		l.options.Results = new(Results)
	}
	return l.options.Results
}

var errSharedResults = invalidError("another loop uses the same ConsumeOptions.Results: give each loop its own")

// begin gives the results to a turn of a loop.
func (r *Results) begin() error {
	if !atomic.CompareAndSwapInt32(&r.inTurn, 0, 1) {
		return errSharedResults
	}
	return nil
}

func (r *Results) end() { atomic.StoreInt32(&r.inTurn, 0) }

// reset drops the results. r may be nil.
func (r *Results) reset() {
	if r != nil {
		clear(r.messages)
		r.messages = r.messages[:0]
	}
}

// loops has the running loops of all nodes by the IDs of their goroutines. Results that the options lack have no other
// link with a loop. Only a call of Add outside of a turn looks here.
var loops sync.Map

// register adds a loop to loops, until the returned function is called. A loop can run within the function of another.
func (l *consumeLoop) register() (unregister func()) {
	id := tasks.GoroutineID()
	outer, isNested := loops.Swap(id, l)
	return func() {
		if isNested {
			loops.Store(id, outer)
		} else {
			loops.Delete(id)
		}
	}
}
