//go:build linux

package sim_test

import "github.com/warmlog/warmlog/internal/testing/planted"

// callBugs store a forwarded call twice or behind a refused one, or let Sync return before a slave has the log.
var callBugs = []planted.Bug{
	bug("stored-call-repeated", "internal/node/calls/connection.go",
		"call.Stored = c.stored[head.number]",
		`if !planted("stored-call-repeated") { call.Stored = c.stored[head.number] }`),
	bug("gap-in-pipeline", "internal/node/calls/connection.go",
		"err == nil || !o.isAsync", `err == nil || !o.isAsync || planted("gap-in-pipeline")`),
	bug("sync-skips-copy", "internal/node/calls/client.go",
		"p.Log.Max() >= end.Physical", `(p.Log.Max() >= end.Physical || planted("sync-skips-copy"))`),
}
