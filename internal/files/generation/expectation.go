package generation

import "errors"

// Expectation is the condition of an append: its queue must end at an offset. The appender checks it under its lock.
type Expectation struct {
	End    int64
	Actual int64 // set with ErrUnexpected
}

// ErrUnexpected is the error of an append whose [Expectation] does not hold.
var ErrUnexpected = errors.New("the queue ends at another offset")

// Effect begins new generations for the appends after a record, which deletes their queues. The appender calls it under
// its lock, before the record can be read from the log.
type Effect func(record []byte)
