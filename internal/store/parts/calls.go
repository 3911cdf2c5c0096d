package parts

import (
	"context"

	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/store/work"
)

// Calls are the methods for the calls that nodes forward to their master.
type Calls interface {
	// FindCalls returns the records that the calls of a session have written from a physical offset on, visible or not,
	// by the numbers of the calls. A record or the end of the log must lie at that offset. The error is
	// warmlog.ErrGone or warmlog.ErrCorrupt if the log cannot tell.
	FindCalls(ctx context.Context, session uint64, from int64) (map[uint64][]CallRecord, error)
	// Burst is acks.Queue.Burst, for the calls of PutAsync that have arrived together.
	Burst() (end func())
	// TrimFor is warmlog.Store.Trim for a call.
	TrimFor(ctx context.Context, call work.Call, topic string, id int32, below int64) error
}

// CallRecord is a record that a call has written.
type CallRecord struct {
	Index int // in the batch, which also counts the duplicates that were left out
	Appended
}

// CallAccess is embedded in warmlog.PutOptions. It adds no exported name to them.
type CallAccess struct{ call work.Call }

func (a *CallAccess) setCall(c work.Call) { a.call = c }

// SetCall makes a *warmlog.PutOptions those of a call.
func SetCall(o interface{ setCall(work.Call) }, c work.Call) { o.setCall(c) }

// CallOf returns the call of some options.
func CallOf(a CallAccess) work.Call { return a.call }

// UnconfirmedError is the error of a master whose wait for a written record has failed. A later master has that record
// exactly if its log has the same epoch up to the record's end.
type UnconfirmedError struct {
	Epoch positions.Epoch
	End   int64 // physical offset
	Err   error
}

func (e *UnconfirmedError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *UnconfirmedError) Unwrap() error { return e.Err }
