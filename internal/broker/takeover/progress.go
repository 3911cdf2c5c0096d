package takeover

import (
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/node/journal"
)

// progressKey names the table with the progress of imports. Like that of delay levels it keeps no segment, because its
// records follow those that they count.
var progressKey = journal.Key{Kind: journal.Levels, Group: "RocketMQ"}

// progressRow is the ID of a row of that table. Its Due is a field of importProgress. The values are stored.
type progressRow int64

const (
	completeRow progressRow = iota
	popsRow
	timersRow
)

// importProgress has the physical offsets below which RocketMQ's records are imported.
type importProgress struct {
	complete     int64 // by the last import that has ended
	pops, timers int64 // also by an interrupted one
}

func progressIn(table *journal.Table) importProgress {
	get := func(id progressRow) int64 {
		row, _ := table.Get(int64(id))
		return row.Due
	}
	return importProgress{get(completeRow), get(popsRow), get(timersRow)}
}

// isUnfinished reports whether a log with records of RocketMQ below sourceEnd needs an import. A store without a
// takeover of its own only continues those of other masters.
func isUnfinished(mark layout.Takeover, table *journal.Table, sourceEnd int64) bool {
	isTakenOver := mark.Stage != layout.NoTakeover || table.Len() > 0
	return isTakenOver && progressIn(table).complete < max(sourceEnd, mark.End)
}

// hasLease reports whether an import has taken a lease. That of an ordered pop has no record by which to tell.
func (p importProgress) hasLease(l lease) bool { return l.physical >= 0 && l.physical < p.pops }

// advance returns the change that sets a row.
func advance(id progressRow, physical int64) journal.Change {
	return journal.Change{Key: progressKey, Row: journal.Row{ID: int64(id), Due: physical}}
}
