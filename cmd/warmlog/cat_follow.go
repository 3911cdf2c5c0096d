package main

import (
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/message"
	"golang.org/x/sys/unix"
)

// followCat is cat --follow. A signal and a closed output are its regular ends.
func (a *app) followCat(ctx context.Context, dir string, f *catFlags) error {
	signal.Ignore(syscall.SIGPIPE)
	ctx, stop := untilClosed(ctx, a.outFile)
	defer stop()
	p := printer{app: a, body: f.body, left: f.max}
	err := p.follow(ctx, dir, f)
	if errors.Is(a.out.Flush(), syscall.EPIPE) {
		a.out.Reset(io.Discard) // forgets the error
	}
	if err != nil && ctx.Err() == nil && !errors.Is(err, errEnough) && !errors.Is(err, syscall.EPIPE) {
		return err
	}
	return p.result()
}

// follow prints the selected messages that a store has, and then the new ones in the order of the log.
func (p *printer) follow(ctx context.Context, dir string, f *catFlags) error {
	store, err := p.openToRead(ctx, dir, warmlog.Options{})
	if err != nil {
		return err
	}
	defer store.Close()
	if p.corrupt, err = p.reportLosses(ctx, store); err != nil {
		return err
	}
	_, end := store.Bounds()
	selection := followed{f, map[consumequeue.Named]bool{}}
	if f.log {
		err = p.log(ctx, store, f.offset, end)
	} else {
		selection.beginWithExisting(ctx, store, end)
		err = p.queues(ctx, store, f, end)
	}
	if err == nil {
		err = p.deliver()
	}
	if err != nil {
		return err
	}
	for v, err := range parts.Of(store).FollowLog(ctx, end) {
		switch {
		case errors.Is(err, warmlog.ErrGone):
			p.note("retention has deleted a part of the log before cat has read it; messages may be missing")
		case errors.Is(err, warmlog.ErrBeyond):
			p.note("the log was truncated; printed messages may be lost, or come again")
		case err != nil || selection.includes(v):
			if err := p.print(v, err); err != nil {
				return err
			}
			if err := p.deliver(); err != nil {
				return err
			}
		}
	}
	return nil
}

// deliver flushes the output before a wait. It returns errEnough if no further message is wanted.
func (p *printer) deliver() error {
	if p.left == 0 {
		return errEnough
	}
	return p.out.Flush()
}

// followed selects among the new records of the log.
type followed struct {
	*catFlags
	// reached has the queues that have had a message at --offset or later. All their new messages are wanted, also
	// if a deletion starts the numbering again.
	reached map[consumequeue.Named]bool
}

// beginWithExisting notes the queues that have reached --offset below a physical offset.
func (f followed) beginWithExisting(ctx context.Context, store *warmlog.Store, end int64) {
	if f.offset == 0 {
		return
	}
	for _, q := range store.Queues() {
		if f.selects(q.Topic, q.ID) {
			// After an error, the queue is noted with its next message.
			physical, _, err := store.Locate(ctx, q.Topic, q.ID, f.offset)
			f.reached[q] = err == nil && physical < end
		}
	}
}

func (f followed) includes(v *message.View) bool {
	if f.log {
		return v.PhysicalOffset() >= f.offset
	}
	for place := range v.Places() {
		q := consumequeue.Named{Topic: string(place.Topic), ID: place.QueueID}
		if f.selects(q.Topic, q.ID) && (place.Offset >= f.offset || f.reached[q]) {
			f.reached[q] = true
			return true
		}
	}
	return false
}

// closedInterval is the interval at which untilClosed examines the output.
const closedInterval = 100 * time.Millisecond

// untilClosed returns a context that also ends when the reader of a pipe has left. Otherwise "cat --follow | head -1"
// would end only with the next message. out may be nil.
func untilClosed(ctx context.Context, out *os.File) (context.Context, context.CancelFunc) {
	ctx, stop := context.WithCancel(ctx)
	if out == nil {
		return ctx, stop
	}
	watched := []unix.PollFd{{Fd: int32(out.Fd()), Events: unix.POLLOUT}}
	go func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(closedInterval):
			}
			if _, err := unix.Poll(watched, 0); err == nil && watched[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0 {
				stop()
			}
		}
	}()
	return ctx, stop
}
