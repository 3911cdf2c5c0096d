package replication_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/memlease"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// currentCalls are the calls that write nothing, and promise that their store is current. Each returns nil if it has.
var currentCalls = map[string]func(context.Context, *warmlog.Store) error{
	"Sync": func(ctx context.Context, s *warmlog.Store) error { return s.Sync(ctx) },
	"conflict": func(ctx context.Context, s *warmlog.Store) error {
		_, err := s.Put(ctx, unexpectedEnd, anyMessage())
		return unlessConflict(err)
	},
	"asynchronous conflict": func(ctx context.Context, s *warmlog.Store) error {
		result := make(chan error, 1)
		s.PutAsync(ctx, unexpectedEnd, func(_ []warmlog.Appended, err error) { result <- err }, anyMessage())
		return unlessConflict(<-result)
	},
}

var unexpectedEnd = warmlog.PutOptions{ExpectedEnd: new(int64(1000))}

func unlessConflict(err error) error {
	if errors.Is(err, warmlog.ErrConflict) {
		return nil
	}
	return errors.Join(errors.New("no conflict"), err)
}

// The master has a valid term and open connections, and no unconfirmed record. It cannot know whether it was replaced.
func TestMasterWithSilentSlavesDoesNotPassForCurrent(t *testing.T) {
	t.Parallel()
	for mode, ttl := range bothModes {
		for name, call := range currentCalls {
			t.Run(mode+"/"+name, inBubble(func(t *testing.T) {
				master := startGroup(t, groupOptions{size: 3, acks: 1, ttl: ttl}).members[0]
				master.hang()
				if err := call(t.Context(), master.store); !errors.Is(err, replication.ErrNotHeld) {
					t.Errorf("the result without an answer of the slaves: %v", err)
				}
			}))
		}
	}
}

func TestQuestionTakesOneExchangeWithAMajority(t *testing.T) {
	t.Parallel()
	for mode, ttl := range bothModes {
		for name, call := range currentCalls {
			t.Run(mode+"/"+name, inBubble(func(t *testing.T) {
				g := startGroup(t, groupOptions{size: 3, acks: 1, ttl: ttl})
				master := g.members[0]
				time.Sleep(time.Second)
				master.setLeaseFault(memlease.Fault{Unreachable: true})
				g.members[2].hang()
				began := time.Now()
				for range 3 {
					must(t, call(t.Context(), master.store))
				}
				if took := time.Since(began); took != 3*2*latency {
					t.Errorf("three calls have taken %v, and an exchange takes %v", took, 2*latency)
				}
			}))
		}
	}
}

// The slave has confirmed the message before the call, and its acknowledgement arrives afterwards.
func TestLateAcknowledgementIsNoAnswer(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1, ttl: defaultTTL})
		master, slave := g.members[0], g.members[1]
		slave.setPath(master, memnet.Fault{Delay: time.Second})
		sent := master.beginSend()
		time.Sleep(moment)
		master.setPath(slave, memnet.Fault{Cut: memnet.Stalled})
		if err := master.store.Sync(t.Context()); !errors.Is(err, replication.ErrNotHeld) {
			t.Errorf("Sync: %v", err)
		}
		must(t, waitfor.Receive(t, "the append", sent))
	})
}

func TestMasterWithoutSlavesAsksNone(t *testing.T) {
	bubble(t, func(t *testing.T) {
		master := startGroup(t, groupOptions{size: 1, ttl: defaultTTL}).members[0]
		for _, call := range currentCalls {
			must(t, call(t.Context(), master.store))
		}
	})
}
