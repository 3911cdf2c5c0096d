package commitlog

import (
	"github.com/warmlog/warmlog/internal/base/private"
	"github.com/warmlog/warmlog/internal/files/corrupt"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/reserve"
)

// privateAppendOptions has the methods of [AppendOptions] that only this module calls.
type privateAppendOptions struct{ o *AppendOptions }

//lint:ignore U1000 package private uses it
type appendOptionsAccess = private.Access[*AppendOptions, privateAppendOptions]

func (privateAppendOptions) Wrap(o *AppendOptions) privateAppendOptions {
	return privateAppendOptions{o}
}

// SetStoreParts makes the appender share the disk space that a store has reserved, and accept the invalid bytes that
// are in its list of corrupt ranges. The appender then trusts the ends that it is given: see end.go.
func (p privateAppendOptions) SetStoreParts(r *reserve.Reserve, c *corrupt.List) {
	p.o.reserve, p.o.corrupt = r, c
}

// privateAppender has the methods of an [Appender] that only this module calls.
type privateAppender struct{ a *Appender }

//lint:ignore U1000 package private uses it
type appenderAccess = private.Access[*Appender, privateAppender]

func (privateAppender) Wrap(a *Appender) privateAppender { return privateAppender{a} }

func (p privateAppender) AppendRawWith(access reserve.Access, off int64, b []byte) error {
	return p.a.appendRawWith(access, off, b)
}

// privateRecord has the methods of a [Record] that only this module calls.
type privateRecord struct{ r *Record }

//lint:ignore U1000 package private uses it
type recordAccess = private.Access[*Record, privateRecord]

func (privateRecord) Wrap(r *Record) privateRecord { return privateRecord{r} }

// SetAccess, in the first record, lets the append use a part of the store's reserve.
func (p privateRecord) SetAccess(a reserve.Access) { p.r.access = a }

// SetExpectation makes Append refuse all records of the call, unless the queue of this one ends where e expects before
// the call. e may be nil.
func (p privateRecord) SetExpectation(e *generation.Expectation) { p.r.expected = e }

// SetEffect makes Append call e once the record has its offsets.
func (p privateRecord) SetEffect(e generation.Effect) { p.r.effect = e }

// privateScanner has the methods of a [Scanner] that only this module calls.
type privateScanner struct{ s *Scanner }

//lint:ignore U1000 package private uses it
type scannerAccess = private.Access[*Scanner, privateScanner]

func (privateScanner) Wrap(s *Scanner) privateScanner { return privateScanner{s} }

// ExpectEnd tells the scanner that its caller will probably stop with the record that reaches a physical offset. The
// scanner reads up to there in large blocks, and begins with small ones again after it. Otherwise its blocks double, so
// a caller that stops after 1 MiB has read 2 MiB.
func (p privateScanner) ExpectEnd(physical int64) { p.s.stopAt = physical }
