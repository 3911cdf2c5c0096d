package offsets

import (
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/warmlog/warmlog"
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
		table.Attach(ctx, log)
		table.reader.Close()
	}
}
