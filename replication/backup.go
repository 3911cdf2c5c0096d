package replication

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/warmlog/warmlog/internal/store/snapshot"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// expiredUpTo returns the physical offset up to which this log is deleted when a welcome lets it start over. The
// records above it are moved to quarantine.
//
// A restored backup has no epochs. If it ends below the other log, no byte can be compared either, and the other node
// cannot tell it from the store of another group. So this node decides, by the epochs that the backup's source had:
//
//	they are those of the other log               the records have expired in this group, and are deleted
//	they are of another log, or it is no backup   the node refuses, and its log does not change
//	they are unknown, or prove neither            the records are moved to quarantine
func (n *Node) expiredUpTo(w *welcome) (int64, error) {
	ends := n.log.Ends()
	own := core.History{Epochs: n.state.get().Epochs, Min: ends.Min, End: ends.Written}
	other := core.History{Epochs: w.Epochs, Min: w.From, End: w.End}
	if !other.CannotCompare(&own) {
		return w.Shared, nil
	}
	paths := n.log.Paths
	origin, isBackup := n.origin()
	// Below their first epochs all logs seem to share their history. That proves nothing, and refutes nothing.
	switch shared := w.Epochs.Shared(origin, own.End); {
	case shared == own.End && len(origin) > 0 && origin[0].Start < own.End:
		return own.End, nil
	case shared < 0 && w.Epochs.Shared(nil, own.End) < 0 && (!isBackup || len(origin) > 0):
		return 0, fmt.Errorf("the log in %s has no epoch in common with that of %q, and is no backup of it: %s",
			paths, w.Name, core.KeepBoth)
	}
	n.o.Logger.Warn("this log ends below the other one, and may be that of another group: it is moved to quarantine",
		"node", w.Name, "from", own.Min, "to", own.End, "quarantine", paths.Quarantine())
	return own.Min, nil
}

// epochsSharedWith returns the epochs that a restored backup gets from another log before it leads, or nil.
//
// Usually the bytes that both logs have show that they belong together. If the other log ends below the backup, there
// are none, and the epochs of the backup's source must show that it is an earlier part of the same log. Without a
// common epoch, the new master would refuse that node for ever.
func (n *Node) epochsSharedWith(other *core.History) epochs {
	origin, _ := n.origin()
	isCovered := len(origin) > 0 && origin[0].Start < other.End && other.End <= n.log.Ends().Written
	if !isCovered || origin.Shared(other.Epochs, other.End) != other.End {
		return nil
	}
	return slices.DeleteFunc(origin, func(e core.Epoch) bool { return !slices.ContainsFunc(other.Epochs, e.Is) })
}

// origin returns the epochs that the source of a restored backup had, or nil if they are unknown.
func (n *Node) origin() (es epochs, isBackup bool) {
	recorded, isBackup := snapshot.Origin(n.log.Paths, n.log.Ends().Written)
	if json.Unmarshal(recorded, &es) != nil {
		return nil, isBackup
	}
	return es, isBackup
}
