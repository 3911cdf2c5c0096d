package offsets

import (
	"testing"

	"github.com/warmlog/warmlog/internal/files/positions"
)

// writableLog is the log of a master whose store accepts messages.
type writableLog struct{ *fakeLog }

func (writableLog) MayWrite() bool { return true }

// A master serves pulls a moment before it accepts commits. The mark of such a pull has the new epoch, so no later call
// can tell that the fail-over has lost the group.
func TestPullBeforeTheFirstCommitsRestoresALostGroup(t *testing.T) {
	log := &fakeLog{master: true, epochStarts: []int64{0, 20}, acceptedFrom: 20, visible: 30}
	table := load(t, t.TempDir(), writableLog{log})
	if table.CheckStarted() == nil {
		t.Fatal("the master accepts commits already")
	}
	first := log.History()[0]
	mark := positions.Mark{
		Reader: billing.Hash(), Offset: 12, Origin: 6, Epoch: first.Number, EpochID: first.Hash(),
		Physical: 12 * recordBytes,
	}
	at, err := table.Resume(billing, mark.Offset, &mark)
	must(t, err)
	if at.Mark.Offset != mark.Offset {
		t.Errorf("the consumer continues at %d", at.Mark.Offset)
	}
	table.Limit()
	offsetIs(t, table, mark.Origin)
}
