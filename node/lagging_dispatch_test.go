package node_test

import (
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// entryHook is a filter that accepts all messages, and is called for each entry of the queue.
type entryHook func()

func (h entryHook) MatchEntry(int64) bool               { h(); return true }
func (entryHook) MatchRecord(int64, *message.View) bool { return true }

// The pull reaches the end of the slave's queue, but the slave's log has a backlog of that queue beyond it.
func TestSlaveKeepsAConsumerWhileItsDispatchLags(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		for _, policy := range []getmessage.Policy{getmessage.Distance, getmessage.Hybrid} {
			master := newMember(t, "a").open()
			slave := master.newSlave("b")
			slave.options.Store.Policy = policy
			slave.open()
			master.fill("dispatched", 1)
			slave.follows(master)
			waitfor.Call(t, "dispatch", slave.Store().Dispatch)

			// Dispatch calls the filters of long polls, so this one stops it. It holds the mutex of dispatch, so
			// the test must resume it before the first timer of the slave needs that.
			stopped, resumed := make(chan struct{}), make(chan struct{})
			resume := sync.OnceFunc(func() { close(resumed) })
			defer resume()
			stop := entryHook(sync.OnceFunc(func() { close(stopped); <-resumed }))
			poll := &getmessage.Request{Topic: topic, QueueID: 1, Filter: stop}
			slave.Store().Register(poll, time.Time{}, func(getmessage.Woken) {})
			master.put(1, "stops dispatch", 1)
			waitfor.Receive(t, "the stop of dispatch", stopped)
			master.fill("lagging", 600)
			slave.follows(master)

			p := slave.tryPull(t.Context(), node.PullRequest{Topic: topic, MaxMessages: 1, Filter: entryHook(resume)})
			if p.err != nil || p.NextOffset != 1 || p.Next != slave.asNext(node.Backlog) {
				t.Errorf("policy %v: the slave answers %+v", policy, p)
			}
		}
	})
}
