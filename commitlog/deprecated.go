package commitlog

import (
	"github.com/warmlog/warmlog/internal/files/corrupt"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/reserve"
)

// SetStoreParts makes the appender share parts of a store, whose types are internal.
//
// Deprecated: Use package warmlog. An appender without a store needs no such parts.
func (o *AppendOptions) SetStoreParts(r *reserve.Reserve, c *corrupt.List) {
	privateAppendOptions{o}.SetStoreParts(r, c)
}

// AppendRawWith is [Appender.AppendRaw] with access to the reserve of a store, whose type is internal.
//
// Deprecated: Use [Appender.AppendRaw].
func (a *Appender) AppendRawWith(access reserve.Access, off int64, b []byte) error {
	return a.appendRawWith(access, off, b)
}

// SetAccess gives an append access to the reserve of a store. Its type is internal.
//
// Deprecated: Use Record.UsesHeadroom.
func (r *Record) SetAccess(a reserve.Access) { privateRecord{r}.SetAccess(a) }

// SetExpectation makes an append depend on the end of a queue. Its type is internal.
//
// Deprecated: Use PutOptions.ExpectedEnd of package warmlog.
func (r *Record) SetExpectation(e *generation.Expectation) { privateRecord{r}.SetExpectation(e) }

// SetEffect makes Append call e once the record has its offsets. Its type is internal.
//
// Deprecated: Read the offsets of the record when [Appender.Append] has returned.
func (r *Record) SetEffect(e generation.Effect) { privateRecord{r}.SetEffect(e) }
