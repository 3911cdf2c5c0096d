package remote

import (
	"context"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/message"
)

// errTransient marks a failure after which a request can be repeated.
var errTransient = errors.New("the record was not fetched")

// IsTransient reports whether [Cache.Record] may succeed later.
func IsTransient(err error) bool { return errors.Is(err, errTransient) }

// recordPatience limits one attempt of [Cache.Record]. It leaves the source the time to pass over a silent copy.
const recordPatience = 2 * Patience

// Record fetches and verifies the record at a physical offset below the log. The error is commitlog.ErrGone if no copy
// has a message there, and a *message.CorruptionError if it is corrupt in all that have it.
func (c *Cache) Record(ctx context.Context, physical int64) (message.View, error) {
	request := Request{IsRecord: true, Offset: physical, Physical: Expired}
	request.Dispatched, _ = c.store.Bounds()
	inTime, cancel := context.WithTimeoutCause(ctx, recordPatience, ErrLate)
	defer cancel()
	a, err := (*c.source.Load()).Fetch(inTime, &request)
	switch {
	case errors.Is(err, ErrNoCopy), err == nil && a.First > physical:
		return message.View{}, commitlog.ErrGone
	case err == nil && a.Corrupt != nil:
		return message.View{}, a.Corrupt.asError()
	}
	var v message.View
	if err == nil {
		v, err = verifyRecord(a.Records, physical)
	}
	if err != nil {
		c.report(&request, err)
		wake.Pause(ctx, retryDelay)
		return message.View{}, fmt.Errorf("%w: %w", errTransient, err)
	}
	c.fetched.Add(int64(len(a.Records)))
	return v, nil
}

// verifyRecord returns the record in b, if it is intact and has a physical offset.
func verifyRecord(b []byte, physical int64) (message.View, error) {
	v, err := message.Decode(b)
	if err == nil {
		err = v.Check()
	}
	if err == nil && v.PhysicalOffset() != physical {
		err = fmt.Errorf("the answer has the record at %d", v.PhysicalOffset())
	}
	return v, err
}
