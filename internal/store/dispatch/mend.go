package dispatch

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"time"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
)

// mendBytes is the budget of MendQueues: the files of 40 to 120 small queues, or 800,000 changed entries.
const mendBytes = 16 << 20

// MendQueues repairs queue files after the replay of a writable store, and passes its errors to note. Of a large store
// it checks a part, which differs from start to start, so that Open stays quick. Readers repair the rest.
func (d *Dispatcher) MendQueues(ctx context.Context, note func(line string)) {
	var checkpointed time.Time
	if info, err := os.Stat(d.options.Paths.Checkpoint()); err == nil {
		checkpointed = info.ModTime()
	}
	d.mend(ctx, checkpointed, mendBytes, note)
}

// MendAllQueues is MendQueues for all files of all queues.
func (d *Dispatcher) MendAllQueues(ctx context.Context, note func(line string)) {
	d.mend(ctx, time.Time{}, math.MaxInt64, note)
}

// mend calls [consumequeue.Queue.Mend] until a budget is used up.
func (d *Dispatcher) mend(ctx context.Context, since time.Time, budget int64, note func(line string)) {
	for q := range d.queues.Each {
		if _, known := q.Known(); !known || !q.Exists() {
			continue
		}
		var err error
		budget, err = q.Mend(ctx, since, budget)
		if err != nil {
			note(fmt.Sprintf("repair of the queue %s/%d: %v", q.Topic(), q.ID(), err))
		}
		if budget <= 0 || ctx.Err() != nil || errors.Is(err, consumequeue.ErrRebuilding) {
			return
		}
	}
}
