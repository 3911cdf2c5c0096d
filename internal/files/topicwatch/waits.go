package topicwatch

import (
	"context"
	"sync"
)

// maxWaits limits the goroutines of a reader, however many of its queues wait. Further waits begin in their order.
const maxWaits = 1024

// Waits lets some queues of a reader wait in the background, while the reader goes on with the others. A queue is
// marked when its wait is over. The goroutine of the reader calls the methods.
type Waits struct {
	watcher *Watcher
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex
	waits   map[int32]func(context.Context) // running, or in line; guarded by mu
	line    []int32                         // guarded by mu
	workers int                             // guarded by mu
}

// NewWaits returns the waits of a watcher's queues, which end with ctx.
func NewWaits(ctx context.Context, w *Watcher) *Waits {
	ctx, cancel := context.WithCancel(ctx)
	return &Waits{watcher: w, ctx: ctx, cancel: cancel, waits: map[int32]func(context.Context){}}
}

// Go calls wait on another goroutine, and then marks the queue. If the queue waits already, it only gets that mark.
func (ws *Waits) Go(queue int32, wait func(context.Context)) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.waits[queue] != nil {
		return
	}
	ws.waits[queue], ws.line = wait, append(ws.line, queue)
	if ws.workers < maxWaits {
		ws.workers++
		ws.running.Go(ws.work)
	}
}

func (ws *Waits) work() {
	for queue, wait := ws.take(); wait != nil; queue, wait = ws.take() {
		wait(ws.ctx)
		ws.mu.Lock()
		delete(ws.waits, queue) // before the mark, whose turn may begin the next wait
		ws.mu.Unlock()
		ws.watcher.Mark(queue)
	}
}

// take returns the next wait in line. If there is none, the worker must end.
func (ws *Waits) take() (queue int32, wait func(context.Context)) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if len(ws.line) == 0 || ws.ctx.Err() != nil {
		ws.workers--
		return 0, nil
	}
	queue, ws.line = ws.line[0], ws.line[1:]
	return queue, ws.waits[queue]
}

// Close ends all waits, and returns when their functions have.
func (ws *Waits) Close() {
	ws.cancel()
	ws.running.Wait()
}
