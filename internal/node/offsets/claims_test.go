package offsets

import (
	"testing"

	"github.com/warmlog/warmlog/internal/files/positions"
)

// deletingLog is a log whose queue is deleted when a commit looks for its end.
type deletingLog struct {
	*fakeLog
	isDue bool
	// deletion is the generation that the deletion begins. It is 0 if the queue is empty before the generation shows.
	deletion, generation int64
}

func (l *deletingLog) Generation(_ string, _ int32, known int64) int64 {
	return max(known, l.generation)
}

func (l *deletingLog) EndBelow(_ string, _ int32, offset int64) (int64, bool) {
	if l.isDue {
		l.generation = l.deletion
	}
	return 0, l.isDue && offset > 0
}

func TestCommitThatADeletionOvertakesIsNoError(t *testing.T) {
	advance := func(table *Table) error {
		isThere, err := table.Advance(billing, positions.Mark{Offset: 5, Epoch: table.epoch.Load()}, 7)
		if isThere {
			t.Error("the group is at the end of the deleted batch")
		}
		return err
	}
	for name, row := range map[string]struct {
		deletion int64
		commit   func(*Table) error
	}{
		"a consumer":                    {recordBytes, func(table *Table) error { return table.Commit(billing, 7) }},
		"a loop":                        {recordBytes, advance},
		"a loop, before the generation": {0, advance},
		"a loop whose group is deleted": {0, func(table *Table) error {
			table.Current().DeleteGroup(billing.Group)
			return advance(table)
		}},
	} {
		log := &deletingLog{fakeLog: &fakeLog{epochStarts: []int64{0}, visible: 7}, deletion: row.deletion}
		table := load(t, t.TempDir(), log)
		must(t, table.Commit(billing, 5))
		log.isDue = true
		if err := row.commit(table); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		log.generation = recordBytes
		offsetIs(t, table, 0)
	}
}
