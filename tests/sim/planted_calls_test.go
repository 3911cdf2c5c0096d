//go:build linux

package sim_test

import "github.com/warmlog/warmlog/internal/testing/planted"

// callBugs store a forwarded call twice, or let Sync return before a slave has the log. No release has had them.
var callBugs = []planted.Bug{
	bug("stored-call-repeated", "internal/node/calls/connection.go",
		"call.Stored = c.stored[head.number]",
		`if !planted("stored-call-repeated") { call.Stored = c.stored[head.number] }`),
	bug("sync-skips-copy", "internal/node/calls/client.go",
		"p.Log.Max() >= end.Physical", `(p.Log.Max() >= end.Physical || planted("sync-skips-copy"))`),
}
