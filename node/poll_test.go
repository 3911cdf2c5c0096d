package node_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// poller reads the first queues of the topic with PullAny.
type poller struct {
	requests []node.PullRequest
	batch    getmessage.Batch
}

// polled is the outcome of a call of PullAny.
type polled struct {
	node.PullResult
	queue, records int
	err            error
}

func newPoller(t *testing.T, queues int32, r node.PullRequest) *poller {
	p := &poller{}
	t.Cleanup(p.batch.Release)
	r.Topic = topic
	for r.QueueID = range queues {
		p.requests = append(p.requests, r)
	}
	return p
}

func (p *poller) poll(ctx context.Context, m *member) (a polled) {
	a.queue, a.PullResult, a.err = m.PullAny(ctx, p.requests, &p.batch)
	if a.records = len(p.batch.Records()); a.err == nil {
		p.requests[a.queue].Offset = a.NextOffset
	}
	return a
}

// during returns the outcome of a long poll during which an event happens.
func (p *poller) during(m *member, event func()) polled {
	m.t.Helper()
	answer := bubble.Waiting(m.t, func() polled { return p.poll(m.t.Context(), m) })
	event()
	return waitfor.Receive(m.t, "the answer", answer)
}

func TestPullAnyWaitsForAllQueuesAtMasterAndSlave(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		p := newPoller(t, 5, node.PullRequest{Group: group, Offset: node.Committed, Wait: forever})
		for queue, m := range []*member{master, slave, master, slave} {
			a := p.during(m, func() { master.put(int32(queue), "new", 1) })
			if a.err != nil || a.queue != queue || a.records != 1 || a.NextOffset != 1 {
				t.Errorf("%s answers a message in queue %d with %+v", m.self().Name, queue, a)
			}
			slave.follows(master)
		}
		if a := p.during(master, master.close); !errors.Is(a.err, warmlog.ErrClosed) {
			t.Errorf("the closed node answers %+v", a)
		}
	})
}

func TestPullAnyLetsQueuesTakeTurnsAndEndsWithTheShortestWait(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a").open()
		for _, queue := range []int32{1, 4, 5} {
			m.put(queue, "old", 3)
		}
		p := newPoller(t, 8, node.PullRequest{Group: group, MaxMessages: 1})
		var queues []int
		for range 3 {
			queues = queues[:0]
			for range 3 {
				queues = append(queues, p.poll(t.Context(), m).queue)
			}
			if slices.Sort(queues); !slices.Equal(queues, []int{1, 4, 5}) {
				t.Fatalf("a round serves the queues %v", queues)
			}
		}
		for i := range p.requests {
			p.requests[i].Wait = forever
		}
		p.requests[4].Wait = time.Millisecond
		if a := p.poll(t.Context(), m); a.err != nil || a.queue != 4 || a.records != 0 || p.batch.MaxOffset != 3 {
			t.Errorf("the answer is %+v, for a queue that ends at %d", a, p.batch.MaxOffset)
		}
	})
}

func TestPullAnyReportsEachResetOnce(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		p := newPoller(t, 3, node.PullRequest{Group: group, Offset: 5, Wait: forever})
		for queue := range int32(3) {
			master.put(queue, "old", 5)
		}
		slave.follows(master)
		a := p.during(master, func() { storetest.Must(t, slave.Reset(topic, group, 1, 4)) })
		if !a.Moved || a.queue != 1 || a.NextOffset != 4 {
			t.Errorf("after a reset at the slave the answer is %+v", a)
		}

		storetest.Must(t, errors.Join(master.Reset(topic, group, 0, 2), master.Reset(topic, group, 2, 3)))
		var got []string
		for range 5 {
			a := p.poll(t.Context(), master)
			got = append(got, fmt.Sprint(a.queue, a.Moved, a.records, a.err))
		}
		slices.Sort(got)
		want := []string{"0 false 3 <nil>", "0 true 0 <nil>", "1 false 1 <nil>", "2 false 2 <nil>", "2 true 0 <nil>"}
		if !slices.Equal(got, want) {
			t.Errorf("the answers are %q, want %q", got, want)
		}
	})
}

func TestPullAnyReturnsToTheBeginningOfEachDeletedQueue(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		for _, group := range []string{group, ""} {
			m := newMember(t, "a").open()
			p := newPoller(t, 3, node.PullRequest{Group: group})
			for _, count := range []int{2, 5} {
				storetest.Must(t, m.DeleteTopic(t.Context(), topic))
				for queue := range int32(3) {
					m.put(queue, "new", count)
				}
				records := 0
				for range 6 {
					records += p.poll(t.Context(), m).records
				}
				if records != 3*count {
					t.Errorf("group %q gets %d of %d messages", group, records, 3*count)
				}
			}
		}
	})
}

func TestPullAnyFollowsAFailOverInEachQueue(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openAhead(t)
		a.put(1, "lost", 3)
		p := newPoller(t, 2, node.PullRequest{Group: group, Offset: node.Committed})
		for range 2 {
			storetest.Must(t, p.poll(t.Context(), a).err)
		}
		a.loseTo(b, 10)
		a.put(1, "new", 10)
		for range 2 {
			if got := p.poll(t.Context(), a); !got.Moved || got.NextOffset != [2]int64{2, 0}[got.queue] {
				t.Errorf("the answer is %+v", got)
			}
		}
	})
}

func TestPullAnyRoutesEachQueue(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		master.fill("old", 1000)
		master.put(1, "new", 1)
		slave.follows(master)
		for stay, want := range map[bool][2]node.Reason{
			false: {node.Backlog, node.AtMaster},
			true:  {node.AtMaster, node.AtMaster},
		} {
			p := newPoller(t, 3, node.PullRequest{Group: group, Stay: stay, Wait: forever})
			var got [2]node.Reason
			for range 2 {
				a := p.poll(t.Context(), master)
				got[a.queue] = a.Next.Reason
			}
			if got != want {
				t.Errorf("with Stay %v the reasons are %v, want %v", stay, got, want)
			}
		}
	})
}

func TestQueueThatASlaveCannotServeHoldsUpNoOther(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		master.put(0, "old", 1)
		master.put(1, "old", 50)
		slave.follows(master)
		p := newPoller(t, 2, node.PullRequest{Group: group, MaxMessages: 1, Wait: forever})
		p.requests[0].Offset = 7
		returns := 0
		for p.requests[1].Offset < 50 && returns < 10 {
			if a := p.poll(t.Context(), slave); a.Next.Reason == node.Unserved {
				returns++
			}
		}
		if returns == 0 || returns == 10 {
			t.Errorf("the consumer is sent to the master %d times", returns)
		}
	})
}

func TestPullAnyNamesAnInvalidRequest(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a").open()
		m.put(0, "old", 1)
		p := newPoller(t, 3, node.PullRequest{})
		p.requests[2].Topic = "a/b"
		if a := p.poll(t.Context(), m); a.queue != 2 || !errors.Is(a.err, node.ErrInvalid) {
			t.Errorf("an invalid topic: %+v", a)
		}
		if a := new(poller).poll(t.Context(), m); a.queue != -1 || !errors.Is(a.err, node.ErrInvalid) {
			t.Errorf("no request: %+v", a)
		}
	})
}

func TestManyPollersGetEachMessageOnce(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		const pollers, queues, messages = 64, 8, 400
		master, _ := openPair(t)
		var running sync.WaitGroup
		for i := range pollers {
			p := newPoller(t, queues, node.PullRequest{Group: fmt.Sprint(i), Offset: node.Committed, Wait: forever})
			running.Go(func() {
				var next [queues]int64
				for got := 0; got < messages; {
					a := p.poll(t.Context(), master)
					if a.err != nil || a.NextOffset != next[a.queue]+int64(a.records) {
						t.Errorf("after the offsets %v the answer is %+v", next, a)
						return
					}
					next[a.queue], got = a.NextOffset, got+a.records
				}
			})
		}
		for i := range int32(messages) {
			one := &message.Message{Topic: topic, QueueID: i * i % queues, Body: []byte("x")}
			_, err := master.Append(t.Context(), one)
			storetest.Must(t, err)
		}
		waitfor.Return(t, "the pollers", running.Wait)
	})
}

func TestPullAnyPassesACorruptRecordOfOneQueue(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a").open()
		bad, err := m.Append(t.Context(), &message.Message{Topic: topic, Body: make([]byte, 1000)})
		storetest.Must(t, err)
		m.put(0, "good", 2)
		m.put(1, "good", 3)
		m.close()
		storetest.FlipInLog(t, m.dir, m.options.Store.SegmentSize, bad.PhysicalOffset+500)
		waitfor.Call(t, "the node", m.open().Ready)
		p := newPoller(t, 2, node.PullRequest{Group: group})
		records, corrupt := 0, 0
		for range 4 {
			a := p.poll(t.Context(), m)
			storetest.Must(t, a.err)
			records, corrupt = records+a.records, corrupt+len(p.batch.Corrupt)
		}
		if records != 5 || corrupt != 1 {
			t.Errorf("%d records are delivered, and %d reported as corrupt", records, corrupt)
		}
	})
}
