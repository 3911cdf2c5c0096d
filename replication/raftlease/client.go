package raftlease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"
)

const (
	// retryPause is the time after a failed request.
	retryPause = 25 * time.Millisecond
	// hedgeAfter is the time without an answer after which a request also goes to the next voter.
	hedgeAfter = 300 * time.Millisecond
)

// ask repeats a request until the leader of the voters has answered it, or until ctx ends.
//
// The request goes to that leader first. The leader may be dead, hang, or be cut off from this process only. So the
// request then goes to the other voters in turn, which forward it to the leader that they know. It goes to a new
// leader as soon as a card shows one.
func (b *book) ask(ctx context.Context, r request) (*response, error) {
	type result struct {
		address string
		answer  *response
		err     error
	}
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan result)
	pending, attempts := map[string]bool{}, map[string]int{}
	// try sends the request to the next voter, and returns the time until the next attempt.
	try := func(v view) time.Duration {
		attempt := r
		attempt.Group = v.group()
		address := nextVoter(v.of(attempt.Group), pending, attempts)
		if address == "" {
			return retryPause
		}
		pending[address] = true
		attempts[address]++
		calls.Go(func() {
			answer, err := b.call(ctx, address, &attempt)
			select {
			case results <- result{address, answer, err}:
			case <-ctx.Done():
			}
		})
		return hedgeAfter
	}
	first, elections := b.look(), make(chan view)
	calls.Go(func() { b.reportElections(ctx, first, elections) })
	var failure error
	for pause := try(first); ; {
		select {
		case <-ctx.Done():
			return nil, b.explain(ctx.Err(), failure)
		case res := <-results:
			if res.err == nil || isRefusal(res.err) {
				return res.answer, res.err
			}
			if ctx.Err() == nil {
				failure = fmt.Errorf("%s: %w", res.address, res.err)
			}
			delete(pending, res.address)
			pause = retryPause
		case v := <-elections:
			clear(pending)
			clear(attempts)
			pause = try(v)
		case <-time.After(pause):
			pause = try(b.look())
		}
	}
}

// reportElections sends each view that has a newer leader of the voters than the one before, until ctx ends.
func (b *book) reportElections(ctx context.Context, last view, elections chan<- view) {
	for {
		known := last.leaderTerm()
		var err error
		if last, err = b.await(ctx, func(v view) bool { return v.leaderTerm() > known }); err != nil {
			return
		}
		select {
		case elections <- last:
		case <-ctx.Done():
			return
		}
	}
}

// nextVoter returns the first address with the fewest attempts and no pending one, or nothing.
func nextVoter(voters view, pending map[string]bool, attempts map[string]int) (address string) {
	for _, s := range voters {
		if !pending[s.address] && (address == "" || attempts[s.address] < attempts[address]) {
			address = s.address
		}
	}
	return address
}

// explain returns the error of a request that has got no answer in time.
func (b *book) explain(end, failure error) error {
	v := b.look()
	members := v.members()
	switch {
	case len(v.running()) == 0:
		failure = errors.New("no voter answers")
	case v.group().isZero():
		failure = v.whyNoGroup()
	case len(members) > 0 && !members.hasMajority(v.of(v.group()).answers):
		failure = errors.New("no majority of the voters answers: start the others, or recover if they are lost")
	}
	failure = cmp.Or(failure, errors.New("the leader of the voters does not answer"))
	return oneLine{errors.Join(failure, v.silence(), end)}
}

// oneLine separates the parts of an errors.Join by semicolons.
type oneLine struct{ error }

func (e oneLine) Error() string { return strings.ReplaceAll(e.error.Error(), "\n", "; ") }
func (e oneLine) Unwrap() error { return e.error }
