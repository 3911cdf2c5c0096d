package offsets

import (
	"fmt"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/tables"
)

// RefuseAbsentLog returns a warmlog.ErrLogMissing if groups have consumed messages of a store that has no segment. It
// is for a node that has no other node to copy the log from: [Table.Limit] would overwrite the progress with 0. It
// changes no file.
func RefuseAbsentLog(dir string) error {
	paths := layout.Store(dir)
	if !layout.IsIdleWithoutLog(paths) || wasClosed(paths) {
		return nil
	}
	stored, _, err := tables.LoadOffsets(filePath(dir))
	if err != nil {
		return nil // Load handles it
	}
	for key, queues := range stored.Table {
		for id, offset := range queues {
			if offset > 0 {
				topic, group := key.Names()
				return fmt.Errorf("%s: %w: there is no segment, but group %q is at offset %d of %q/%d; "+
					"mount its disk or restore the log, or open the store with AcceptLoss",
					paths.CommitLog(), warmlog.ErrLogMissing, group, offset, topic, id)
			}
		}
	}
	return nil
}

// wasClosed reports whether this engine has closed a store. Its state then shows whether there was a log, and offsets
// do not: a client can commit any.
func wasClosed(paths layout.Store) bool {
	_, stateErr := layout.ReadState(paths.State())
	abort, err := layout.ReadAbort(paths.Abort())
	return stateErr == nil && err == nil && !abort.Exists
}
