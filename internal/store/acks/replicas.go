package acks

import (
	"context"
	"errors"
	"sync"
)

// batchWait is the wait of a batch for its replicas. They can confirm it in parts. A goroutine waits for the whole
// batch, so that all of its appends share one timeout.
type batchWait struct {
	replicas Replicas
	end      int64 // physical offset after the batch
	syncs    bool  // the batch also waits for a sync

	ctx    context.Context // ends when the wait for the whole batch has failed
	cancel context.CancelFunc
	whole  sync.WaitGroup
	count  int   // of the replicas with the whole batch; valid after whole
	err    error // likewise
}

func beginBatchWait(r Replicas, end int64, syncs bool) *batchWait {
	w := &batchWait{replicas: r, end: end, syncs: syncs}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	w.whole.Go(func() {
		if w.count, w.err = r.Held(w.ctx, end); w.err != nil {
			w.cancel()
		}
	})
	return w
}

// held waits until the replicas have an append of the batch, and returns their number.
func (w *batchWait) held(end int64) (int, error) {
	if end == w.end {
		w.whole.Wait()
		if w.err != nil || !w.syncs { // a replica can become necessary during a sync
			return w.count, w.err
		}
	}
	count, err := w.replicas.Held(w.ctx, end)
	if !errors.Is(err, context.Canceled) {
		return count, err
	}
	late, cancel := context.WithTimeout(context.Background(), 0) // for the error of a timeout, without another one
	defer cancel()
	return w.replicas.Held(late, end)
}

// stop ends the goroutine.
func (w *batchWait) stop() {
	w.cancel()
	w.whole.Wait()
}
