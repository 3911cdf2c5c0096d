//go:build linux

package sim_test

import "github.com/warmlog/warmlog/internal/testing/planted"

// tableBugs lose a value, bring one back, or let a client see a wrong one. No release has had them.
var tableBugs = []planted.Bug{
	bug("copy-overtakes-write", "internal/store/keyvalue/copies.go", "return t.written(key).version == version",
		`return t.written(key).version == version || planted("copy-overtakes-write")`),
	bug("unconfirmed-version-ignored", "internal/store/keyvalue/write.go", "former := t.written(u.key)",
		`former := t.written(u.key); if planted("unconfirmed-version-ignored") { former, _ = t.confirmed(u.key) }`),
	bug("retention-ignores-tables", "internal/store/retention/keeppoint.go", "j.hasTables = j.ofTables != work.Nothing",
		`j.hasTables = j.ofTables != work.Nothing && !planted("retention-ignores-tables")`),
	bug("copy-is-event", "internal/store/keyvalue/watch.go", "ok && !c.kind.isCopy() &&",
		`ok && (!c.kind.isCopy() || planted("copy-is-event")) &&`),
	bug("own-change-unseen", "node/forward_tables.go", "if end == nil ||",
		`if end == nil || planted("own-change-unseen") ||`),
	bug("stale-node-answers", "replication/currency.go", "if n.currency.lasts() {",
		`if n.currency.lasts() || planted("stale-node-answers") {`),
	bug("quiet-watch-too-old", "internal/store/keyvalue/watch.go", "s.lastBelow(idOf(w.topic), logMin) > w.after",
		`(s.lastBelow(idOf(w.topic), logMin) > w.after || planted("quiet-watch-too-old"))`),
	bug("drop-incomplete", "tables.go", "h.dispatch.CompleteDeletions()",
		`if !planted("drop-incomplete") { h.dispatch.CompleteDeletions() }`),
}
