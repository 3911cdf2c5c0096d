package calls

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"math"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/warmlog/warmlog/internal/base/backoff"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// This file has the caller's end of a connection, and connection.go the master's.

// run connects to the master again and again, until a connection ends without an open call.
func (l *lane) run() {
	ctx, replication := l.client.ctx, parts.Of(l.client.store).Replication
	var pauses backoff.Backoff
	for {
		began := time.Now()
		role, err := replication.CallMaster(ctx, l.converse)
		if !l.noteFailure(err) || ctx.Err() != nil {
			return
		}
		if role.Err() != nil || time.Since(began) > maxPause {
			pauses.Reset()
		}
		wake.Pause(role, pauses.Next(minPause, maxPause))
	}
}

// noteFailure records why a connection has ended, and reports whether a call needs another one.
func (l *lane) noteFailure(err error) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failure, l.isConnected = err, len(l.open) > 0
	return l.isConnected
}

// converse sends the open calls over a connection, and receives their answers.
func (l *lane) converse(ctx context.Context, stream io.ReadWriteCloser) error {
	in, head := newFrames(stream, math.MaxUint32), new(answerHead)
	if _, err := stream.Write(appendFrame(nil, l.resume(), nil, nil)); err != nil {
		return err
	}
	// No call leaves before the first answer. A connection that the network has delayed could otherwise bring calls to
	// the master after a later one has searched the log for them.
	if err := l.receive(in, head); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	var sender sync.WaitGroup
	defer sender.Wait()
	defer stream.Close()
	defer cancel()
	sender.Go(func() { l.send(ctx, stream) })
	for {
		if err := l.receiveArrived(in, head); err != nil {
			return err
		}
	}
}

// receiveArrived waits for an answer, and handles it with those that have arrived with it.
func (l *lane) receiveArrived(in frames, head *answerHead) error {
	if _, err := in.r.Peek(1); err != nil {
		return err
	}
	l.waking.Add(1)
	defer l.endWaking()
	for hasNext := true; hasNext; hasNext = in.hasNext() {
		if err := l.receive(in, head); err != nil {
			return err
		}
	}
	return nil
}

// resume queues all open calls for a new connection.
func (l *lane) resume() *resumption {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &resumption{session: l.session, isOrdered: l.isOrdered, since: Position{math.MaxInt64, math.MaxInt64}}
	l.unsent = slices.SortedFunc(maps.Values(l.open), func(a, b *call) int { return cmp.Compare(a.number, b.number) })
	for _, one := range l.unsent {
		if one.wasSent {
			r.lastSent = one.number
		}
		if one.wasSent && one.kind.isTraced() {
			r.since = r.since.earlier(one.since)
		}
	}
	return r
}

// send writes the queued calls until ctx ends. The receiver gets the error of a write, too.
func (l *lane) send(ctx context.Context, stream io.WriteCloser) {
	defer stream.Close()
	var b []byte
	for {
		if b = l.appendUnsent(recycled(b)); len(b) > 0 {
			if _, err := stream.Write(b); err != nil {
				return
			}
			continue
		}
		select {
		case <-l.queued:
			// Most callers call again at once. The first ones would otherwise get a write and a sync of their own.
			_ = l.woken.Wait(ctx, func() bool { return l.waking.Load() == 0 }) // the next round notices the end
			runtime.Gosched()
		case <-ctx.Done():
			return
		}
	}
}

// appendUnsent appends the frames of the next calls.
func (l *lane) appendUnsent(b []byte) []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	head := new(callHead)
	for len(l.unsent) > 0 && len(b) < bufferSize {
		one := l.unsent[0]
		if l.unsent[0], l.unsent = nil, l.unsent[1:]; one.isDone.Load() {
			continue
		}
		if one.wasSent { // the master that has had it before may return
			one.since = one.since.earlier(l.visible)
		} else {
			one.since, one.wasSent = l.visible, true
		}
		*head = callHead{one.number, one.kind}
		var after Value
		if len(one.order.queues) > 0 {
			one.order.isBehind, after = l.halts.cause(&one.order) != nil, &one.order
		}
		b = appendFrame(b, head, one.request, after)
	}
	return b
}

// receive handles the next answer. head is only a buffer.
func (l *lane) receive(in frames, head *answerHead) error {
	answer, err := in.next(head)
	var refusal error
	if err == nil && head.isError {
		e := new(remoteError)
		_, err = decode(answer, e)
		answer, refusal = nil, e
	}
	switch {
	case err != nil:
		return err
	case head.number == 0 && refusal != nil:
		return errors.New(refusal.Error()) // the master ends the connection
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.visible, l.failure = head.visible, nil
	if one := l.open[head.number]; one != nil {
		if refusal != nil {
			refusal = l.haltLocked(one, refusal)
		}
		l.finishLocked(one, slices.Clone(answer), refusal)
	}
	return nil
}
