package storetest

import (
	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// ManualRetention returns options for a store that applies its limits only in [warmlog.Store.Retain]. A test needs them
// if it asserts on what that call deletes, or on what is still there before it.
//
// A long Retention.Interval is not enough: Open, new limits, uploads and a full disk also start a run in the
// background, which a busy machine can delay until any later step of the test.
func ManualRetention(o warmlog.Options) warmlog.Options {
	parts.SetupOf(&o).ManualRetention = true
	return o
}
