package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/schedule"
)

var silent, reset, intact = memnet.Fault{Cut: memnet.Silent}, memnet.Fault{Cut: memnet.Reset}, memnet.Fault{}

// moment is enough for a call to reach the master and its slaves, and too short for a timeout.
const moment = 100 * time.Millisecond

// mishap keeps the answer to a call from its caller. The first node is the master.
type mishap struct {
	caller int
	// muted are the pairs of nodes whose first one does not reach the second during the call.
	muted [][2]int
	// staysMaster is set if only the connections with the caller end afterwards.
	staysMaster bool
}

var mishaps = map[string]mishap{
	"answer lost with the master":     {caller: 1, muted: [][2]int{{0, 1}}},
	"record lost with the master":     {caller: 1, muted: [][2]int{{0, 1}, {0, 2}}},
	"unconfirmed record at the next":  {caller: 1, muted: [][2]int{{0, 1}, {2, 0}}},
	"answer lost with the connection": {caller: 1, muted: [][2]int{{0, 1}}, staysMaster: true},
	"own record at the next master":   {caller: 0, muted: [][2]int{{1, 0}, {2, 0}}},
	"own record lost":                 {caller: 0, muted: [][2]int{{0, 1}, {0, 2}}},
}

// strike makes a call during the mishap, and returns its error. between runs at the next master before the caller can
// reach that one, and may be nil.
func (m mishap) strike(all peers, call func(context.Context) error, between func(*peer)) error {
	t := all[0].t
	t.Helper()
	for _, pair := range m.muted {
		all[pair[0]].machine.SetFault(all[pair[1]].machine, silent)
	}
	done := make(chan error, 1)
	go func() { done <- call(t.Context()) }()
	time.Sleep(moment)
	if m.staysMaster {
		all[0].cut(reset, all[1])
	} else {
		all[0].cut(reset, all[1:]...)
		all[1:].awaitMaster()
	}
	if between != nil && (m.staysMaster || m.caller == 0) {
		between(all[2])
	}
	all[0].cut(intact, all[1:]...)
	return waitfor.Receive(t, "the result of the call", done)
}

// callCase prepares a call at a node. It returns the call, and a check of its effect.
type callCase func(t *testing.T, p *peer) (call func(context.Context) error, check func())

var callCases = map[string]callCase{
	"append": func(t *testing.T, p *peer) (func(context.Context) error, func()) {
		var placed warmlog.Appended
		return func(ctx context.Context) (err error) {
				placed, err = p.Append(ctx, &message.Message{Topic: "%DLQ%any", Body: []byte("one")})
				return err
			}, func() {
				if got := p.bodies("%DLQ%any"); len(got) != 1 || placed.Size == 0 || placed.Duplicate {
					t.Errorf("the queue has %q, and the place is %+v", got, placed)
				}
			}
	},
	"batch that begins with a duplicate": func(t *testing.T, p *peer) (func(context.Context) error, func()) {
		keyed := &message.Message{Topic: topic, Body: []byte("keyed"), UniqueKey: "k"}
		_, err := p.Append(t.Context(), keyed)
		must(t, err)
		var placed []warmlog.Appended
		return func(ctx context.Context) (err error) {
				placed, err = p.Put(ctx, warmlog.PutOptions{}, keyed, text("a"), text("b"))
				return err
			}, func() {
				p.has("keyed", "a", "b")
				for i, at := range placed {
					if len(placed) != 3 || at.QueueOffset != int64(i) || at.Duplicate != (i == 0) {
						t.Errorf("the places are %+v", placed)
					}
				}
			}
	},
	"expected end": func(_ *testing.T, p *peer) (func(context.Context) error, func()) {
		return func(ctx context.Context) error {
			_, err := p.Put(ctx, warmlog.PutOptions{ExpectedEnd: new(int64(0))}, text("a"))
			return err
		}, func() { p.has("a") }
	},
	"results with a commit": func(t *testing.T, p *peer) (func(context.Context) error, func()) {
		p.send("input", 2)
		commit := &warmlog.Commit{Topic: topic, Group: "g", From: 0, To: 2}
		return func(ctx context.Context) error {
				_, err := p.Put(ctx, warmlog.PutOptions{Commit: commit}, &message.Message{Topic: "results"})
				return err
			}, func() {
				_, err := p.Put(t.Context(), warmlog.PutOptions{Commit: commit}, &message.Message{Topic: "results"})
				moved, _ := errors.AsType[*warmlog.MovedError](err)
				if got := p.bodies("results"); len(got) != 1 || moved == nil || moved.Offset != 2 {
					t.Errorf("there are %d results, and a second commit returns %v", len(got), err)
				}
			}
	},
	"compare-and-set":                  compareAndSet,
	"value with a result and a commit": valueWithResult,
	"creation of a topic": func(t *testing.T, p *peer) (func(context.Context) error, func()) {
		create := func(ctx context.Context) error { return p.CreateTopic(ctx, node.Topic{Name: "new", Queues: 3}) }
		return create, func() {
			got, err := p.Topic(t.Context(), "new")
			if again := create(t.Context()); got.Queues != 3 || !errors.Is(again, node.ErrTopicExists) {
				t.Errorf("the topic is %+v (%v), and a second call returns %v", got, err, again)
			}
		}
	},
	"timer": func(t *testing.T, p *peer) (func(context.Context) error, func()) {
		scheduler := p.openScheduler()
		var id schedule.ID
		return func(ctx context.Context) (err error) {
				id, err = scheduler.At(ctx, text("due"), time.Now().Add(expiry))
				return err
			}, func() {
				if m, err := scheduler.Message(t.Context(), id); err != nil || string(m.Body) != "due" {
					t.Errorf("the timer %d is %+v: %v", id, m, err)
				}
				time.Sleep(expiry)
				p.has("due")
			}
	},
	"cancellation of a timer": func(t *testing.T, p *peer) (func(context.Context) error, func()) {
		scheduler := p.openScheduler()
		id, err := scheduler.At(t.Context(), text("due"), time.Now().Add(time.Hour))
		must(t, err)
		return func(ctx context.Context) error { return scheduler.Cancel(ctx, id) }, func() {
			if err := scheduler.Cancel(t.Context(), id); !errors.Is(err, schedule.ErrNotWaiting) {
				t.Errorf("a second call returns %v", err)
			}
		}
	},
}

func (p *peer) openScheduler() *schedule.Scheduler {
	s, err := schedule.Open(p.Store(), schedule.Options{})
	must(p.t, err)
	p.t.Cleanup(func() { _ = s.Close() })
	return s
}

func TestCallTakesEffectOnce(t *testing.T) {
	long.WithoutRace(t)
	type row struct {
		mishap
		prepare callCase
	}
	rows := map[string]row{}
	for what, prepare := range callCases {
		for name, m := range mishaps {
			rows[what+", "+name] = row{m, prepare}
		}
	}
	bubble.Each(t, rows, func(t *testing.T, row row) {
		all := openThree(t)
		call, check := row.prepare(t, all[row.caller])
		must(t, row.strike(all, call, nil))
		check()
	})
}

// The topic begins again before the caller repeats its call.
func TestRepeatedRemovalSparesLaterMessages(t *testing.T) {
	removals := map[string]func(context.Context, *peer) error{
		"trim":     func(ctx context.Context, p *peer) error { return p.Trim(ctx, topic, 0, 2) },
		"deletion": func(ctx context.Context, p *peer) error { return p.DeleteTopic(ctx, topic) },
	}
	bubble.Each(t, removals, func(t *testing.T, remove func(context.Context, *peer) error) {
		all := openThree(t)
		all[1].send("old", 2)
		var want []string
		err := mishaps["answer lost with the connection"].strike(all, func(ctx context.Context) error {
			return remove(ctx, all[1])
		}, func(p *peer) {
			must(t, p.DeleteTopic(t.Context(), topic))
			want = p.send("new", 3)
		})
		must(t, err)
		all[1].has(want...)
	})
}

func addQueue(t *node.Topic) error {
	t.Queues++
	return nil
}

func TestConcurrentChangesOfATopicAllCount(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := openThree(t)
		must(t, all[1].CreateTopic(t.Context(), node.Topic{Name: topic}))
		const rounds = 10
		var callers sync.WaitGroup
		for _, p := range all {
			callers.Go(func() {
				for range rounds {
					if err := p.ChangeTopic(t.Context(), topic, addQueue); err != nil {
						t.Error(err)
					}
				}
			})
		}
		time.Sleep(moment / 4)
		all[0].cut(reset, all[1:]...)
		time.Sleep(10 * time.Second)
		all[0].cut(intact, all[1:]...)
		waitfor.Return(t, "the changes", callers.Wait)
		waitfor.Call(t, "the barrier", all[2].Sync)
		if got, err := all[2].Topic(t.Context(), topic); got.Queues != 1+3*rounds {
			t.Errorf("the topic has %d queues: %v", got.Queues, err)
		}
	})
}

func TestPutAsyncKeepsItsOrder(t *testing.T) {
	bubble.Each(t, mishaps, func(t *testing.T, m mishap) {
		all := openThree(t)
		p := all[m.caller]
		var want []string
		var offsets []int64
		err := m.strike(all, func(ctx context.Context) error {
			reused := text("")
			for i := range 300 {
				want = append(want, fmt.Sprint(i))
				reused.Body = append(reused.Body[:0], want[i]...)
				p.PutAsync(ctx, warmlog.PutOptions{}, func(placed []warmlog.Appended, err error) {
					if err != nil {
						t.Error(err)
						return
					}
					offsets = append(offsets, placed[0].QueueOffset)
				}, reused)
				time.Sleep(moment / 10) // so that calls arrive before, during and after the fail-over
			}
			_, err := p.Append(ctx, text("last"))
			return err
		}, nil)
		must(t, err)
		p.has(append(want, "last")...)
		if p.close(); len(offsets) != len(want) || !slices.IsSorted(offsets) {
			t.Errorf("the callbacks have got the offsets %d", offsets)
		}
	})
}

// Without slaves the master refuses the first call. It must not take the second one when they return.
func TestPutAsyncWaitsInOrderForSlaves(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := openThree(t)
		all[0].cut(reset, all[1:]...)
		var want []string
		for i := range 400 {
			if i == 20 {
				all[0].cut(intact, all[1:]...)
			}
			want = append(want, fmt.Sprint(i))
			all[0].PutAsync(t.Context(), warmlog.PutOptions{}, nil, text(want[i]))
			time.Sleep(moment / 20)
		}
		all[0].has(want...)
	})
}

func TestManyWritersLoseNothingWhileNodesRestart(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := openThree(t)
		writer := all[2]
		const callers, each = 64, 20
		var sent [callers][]string
		var writers sync.WaitGroup
		for i := range callers {
			writers.Go(func() {
				for round := range each {
					sent[i] = append(sent[i], writer.send(fmt.Sprint(i, "-", round, "-"), 1)...)
					time.Sleep(time.Duration(i) * moment / 10)
				}
			})
		}
		for round := range 4 {
			victim := all[round%2]
			victim.cut(reset, all[1-round%2], writer)
			victim.close()
			time.Sleep(time.Second)
			victim.cut(intact, all[1-round%2], writer)
			victim.open()
			all.settled()
		}
		waitfor.Return(t, "the writers", writers.Wait)
		got, want := slices.Sorted(slices.Values(all[0].bodies(topic))), slices.Concat(sent[:]...)
		if slices.Sort(want); !slices.Equal(got, want) {
			t.Errorf("the log has %d messages, and %d were sent", len(got), len(want))
		}
	})
}

func TestErrorTellsWhetherTheOutcomeIsUnknown(t *testing.T) {
	bubble.Each(t, map[string]int{"master": 0, "slave": 1}, func(t *testing.T, caller int) {
		all := openThree(t)
		p := all[caller]
		want := p.send("first", 1)
		try := func(body string, limit time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			_, err := p.Append(ctx, text(body))
			return err
		}
		all[0].machine.SetFault(all[1].machine, silent)
		all[0].machine.SetFault(all[2].machine, silent)
		err := try("unknown", moment)
		if !errors.Is(err, node.ErrUnknownOutcome) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a call without an answer returns %v", err)
		}
		all[0].cut(reset, all[1:]...)
		all[1].cut(reset, all[2])
		time.Sleep(expiry)
		err = try("unsent", expiry)
		if errors.Is(err, node.ErrUnknownOutcome) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a call without a master returns %v", err)
		}
		all[1].cut(intact, all[0], all[2])
		all[0].cut(intact, all[2])
		got := slices.DeleteFunc(p.bodies(topic), func(body string) bool { return body == "unknown" })
		if !slices.Equal(got, want) {
			t.Errorf("the queue has %q", got)
		}
	})
}

func TestOutcomeIsUnknownOnceTheLogHasMovedOn(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := openThreeSmall(t)
		err := mishaps["answer lost with the connection"].strike(all, func(ctx context.Context) error {
			_, err := all[1].Append(ctx, text("once"))
			return err
		}, func(p *peer) {
			waitfor.True(t, "the deletion of the first segment", func() bool {
				_, err := p.Append(t.Context(), &message.Message{Topic: "other", Body: make([]byte, 4<<10)})
				must(t, err)
				time.Sleep(moment)
				return all[0].Store().Stats().Min > 0
			})
		})
		if !errors.Is(err, node.ErrUnknownOutcome) || !errors.Is(err, warmlog.ErrGone) {
			t.Errorf("the call returns %v", err)
		}
	})
}

func TestCallsWaitWithinALimitWhileTheMasterIsAway(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		p := newPeers(t, 3)[0].open()
		large := &message.Message{Topic: topic, Body: make([]byte, 512<<10)}
		accepted, failed := 0, 0
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for ; p.PutAsync(ctx, warmlog.PutOptions{}, func([]warmlog.Appended, error) { failed++ }, large); accepted++ {
			if accepted > 128 {
				t.Fatal("the calls take more than 64 MiB")
			}
		}
		if p.close(); accepted < 100 || failed != accepted+1 {
			t.Errorf("%d calls were accepted, and %d have called back", accepted, failed)
		}
	})
}

// The records of these calls have a further property, which must not keep any node from applying them.
func TestForwardedRemovalsOutlastARestartOfAllNodes(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := openThree(t)
		p, ctx := all[1], t.Context()
		p.send("old", 3)
		must(t, errors.Join(p.CreateTopic(ctx, node.Topic{Name: "gone"}), p.Trim(ctx, topic, 0, 2)))
		_, err := p.Append(ctx, &message.Message{Topic: "gone"})
		must(t, errors.Join(err, p.DeleteTopic(ctx, "gone")))
		all.close()
		for _, p := range all.open() {
			waitfor.Call(t, "the barrier", p.Sync)
			first, _, _ := p.Store().QueueBounds(ctx, topic, 0)
			if _, err := p.Topic(ctx, "gone"); first != 2 || !errors.Is(err, node.ErrUnknownTopic) {
				t.Errorf("the queue begins at %d, and the deleted topic gives %v", first, err)
			}
		}
	})
}
