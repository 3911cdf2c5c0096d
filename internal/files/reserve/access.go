package reserve

import (
	"sync/atomic"

	"github.com/warmlog/warmlog/internal/base/fsutil"
)

// A queue gives up a segment by a record: a trim. On a full disk that record needs the reserve, and so does that of
// each other queue in the segment. But most trims free nothing, such as those of a consumer that trims after each
// batch. If they could take any of the reserve, none would be left for the one that counts
// (TestTrimsAfterEachBatchFreeAFullDisk). So the file trims has three parts, and each [Access] leaves those after its
// own:
//
//	the allowance          for records that free nothing yet
//	two trims per queue    for leaving the oldest segment, and for giving up messages of the newest one
//	one trim per queue     for emptying it
//
// The last part is separate because a segment of tiny messages gives back less space than the trims for leaving it have
// taken. Such trims can use up their part, and the disk still gets free once the consumers have reached the end.

// Access is how much of the reserve an append may take.
type Access uint8

const (
	// None is for an append that is accepted only while the reserve is whole.
	None Access = iota
	// Allowance lets the reserve lack up to [AllowanceBytes].
	Allowance
	// Trims may take the space for trims, except for one of each queue.
	Trims
	// All may take the headroom, too.
	All
)

const (
	// AllowanceBytes is the disk space for records that free nothing: about 300 trims.
	AllowanceBytes = 48 << 10
	// trimsPerQueue is the number of trims of each queue for which the reserve holds space.
	trimsPerQueue = 3
	// trimBytes bounds the size of a trim record and its queue entry, without the name of the trimmed topic.
	trimBytes = 200
)

// TrimCost returns the disk space for one trim of a queue.
func TrimCost(topic string) int64 { return trimBytes + int64(len(topic)) }

// TrackTrims makes the need for trims follow the sum of [TrimCost] over all queues. Until then, the reserve keeps the
// space that the last run has left.
func (r *Reserve) TrackTrims(cost *atomic.Int64) { r.trimCost.Store(cost) }

// SetTopicCost adds the disk space by which the entries of a node's topics enlarge their deletions to that need.
func (r *Reserve) SetTopicCost(bytes int64) { r.topicCost.Store(bytes) }

func (r *Reserve) trimsNeed() int64 {
	if cost := r.trimCost.Load(); cost != nil {
		return AllowanceBytes + trimsPerQueue*cost.Load() + r.topicCost.Load()
	}
	return r.trims.held.Load()
}

// Admits reports whether an append may take some bytes from the reserve. The bytes are negative if the log has more
// space allocated than the append needs. That space counts, because it may have come from the reserve.
func (r *Reserve) Admits(access Access, bytes int64) bool {
	cost := r.trimCost.Load()
	switch {
	case access == All:
		return true
	case access == None || cost == nil:
		return false
	case access == Allowance:
		lacks := r.Lacks()
		if ofFiles := r.files.lacks(); ofFiles > 0 { // XFS keeps working space free that the file cannot take back
			lacks -= min(ofFiles, fsutil.Free(r.files.dir))
		}
		return lacks+bytes <= AllowanceBytes
	}
	// Half of the loan counts, for a store that has found its disk full before it could allocate the file.
	loan := max(0, r.files.held.Load()-r.keptForSpend()) / 2
	return r.trims.held.Load()+loan+fsutil.Free(r.trims.dir)-bytes >= cost.Load()
}

// sourcesOf returns the files from which an append takes space, in their order.
func (r *Reserve) sourcesOf(access Access) []source {
	if access == All {
		return []source{{file: &r.log}, {file: &r.trims}}
	}
	return []source{{file: &r.trims}}
}

// SpendOnAppend is like [Reserve.Spend], for an append that has found no space and that [Reserve.Admits]. It also lends
// the append half of the base, as working space for a new segment. Checkpoints keep the rest.
func (r *Reserve) SpendOnAppend(access Access, operation func() error) error {
	sources := append(r.sourcesOf(access), source{&r.files, r.keptForSpend()})
	piece := max(minPiece, wholeBlocks(sources[0].held.Load()/headroomShare))
	return r.spend(operation, keptInodes, piece, sources...)
}

// SecureEntriesWith is [Reserve.Secure] for an append that [Reserve.Admits]: its queue entries get their space from the
// same files as its records. If that is not enough, the append goes on, because it serves to free space.
func (r *Reserve) SecureEntriesWith(access Access) {
	if r.queues.path != "" && r.queues.lacks() > 0 {
		_ = r.spend(r.queues.fill, keptInodes, minPiece, r.sourcesOf(access)...)
	}
}
