package offsets

import (
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/testing/enginetest"
)

// The archive of a master already saves the states and appends its records while the node opens.

func TestTableCanBeSavedWhileItIsAttached(t *testing.T) {
	log := withoutRecords{&fakeLog{epochStarts: []int64{0}}, enginetest.NewParts(t).States()}
	var saves sync.WaitGroup
	defer saves.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	saves.Go(func() {
		for ctx.Err() == nil {
			// A table without a file counts as closed.
			if err := log.states.Save(t.Context()); err != nil && !errors.Is(err, warmlog.ErrClosed) {
				t.Error(err)
				return
			}
		}
	})
	for range 5000 {
		table := newTable(Options{Urgent: func() {}}, nil)
		table.Attach(t.Context(), log, 0)
		table.reader.Close()
	}
}

func TestRecordSinceTheRecoveryDoesNotStandInForLostResults(t *testing.T) {
	dir, log := t.TempDir(), &fakeLog{master: true, epochStarts: []int64{0}, visible: 10}
	table := load(t, dir, log)
	table.apply(positions.Changes{Entries: []positions.Entry{{Key: billing, Offset: 5, Epoch: 1, Results: log.End()}}})
	must(t, table.Close())
	for recovered, want := range map[int64]int64{log.End(): 5, log.End() - recordBytes: 0} {
		reopened, _, err := Load(table.options)
		must(t, err)
		reopened.Attach(t.Context(), withoutRecords{log, enginetest.NewParts(t).States()}, recovered)
		offsetIs(t, reopened, want)
	}
}
