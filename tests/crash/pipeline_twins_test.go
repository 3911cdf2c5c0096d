package crash_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/nodeproc"
)

// twin is one of several consumers of a group that read the same queues. It calls the master of one term.
type twin struct {
	run    *pipelineRun
	master *nodeproc.Process
	term   int
	random *rand.Rand
}

// heldBatch is a batch that a twin has read. It stands for a consumer that stalls before its commit.
type heldBatch struct {
	laneKey
	nodeproc.Batch
	hasLast bool
}

// heldBatches are the batches of all terms.
type heldBatches struct {
	mu  sync.Mutex
	all []heldBatch
}

func (h *heldBatches) add(b heldBatch) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.all = append(h.all, b)
}

// takeRival removes and returns a batch that competes with a new one. It prefers one of an earlier term with the same
// first offset, because only its messages can tell it from the new one. Otherwise it returns one of the last batches.
func (h *heldBatches) takeRival(b heldBatch, random *rand.Rand) heldBatch {
	h.mu.Lock()
	defer h.mu.Unlock()
	i := slices.IndexFunc(h.all, func(old heldBatch) bool {
		return old.term < b.term && old.queue == b.queue && old.First == b.First
	})
	if i < 0 && random.IntN(4) > 0 || len(h.all) == 0 {
		return b
	}
	if i < 0 {
		i = len(h.all) - 1 - random.IntN(min(len(h.all), 16))
	}
	rival := h.all[i]
	h.all = slices.Delete(h.all, i, i+1)
	return rival
}

// step pulls a batch, and commits it or one that has stalled.
func (w *twin) step() {
	r, key := w.run, laneKey{w.term, w.random.Int32N(pipelineQueues)}
	called := r.history.now()
	batch, err := w.master.Pull(inputTopic, pipelineGroup, key.queue, 1+w.random.IntN(2*inputsPerBlock))
	if err != nil || len(batch.Bodies) == 0 {
		return
	}
	r.history.add(called, laneCall{laneKey: key, from: batch.First, outcome: lanePulled})
	fresh := heldBatch{key, batch, w.random.IntN(2) == 0 && r.planted != withoutLast}
	b := r.held.takeRival(fresh, w.random)
	r.held.add(fresh)
	// Without Last, a consumer must not outlive a node whose visible messages can be lost.
	if b.term == w.term || b.hasLast || !r.isLossy || r.planted == withoutLast {
		w.commit(b)
	}
}

func (w *twin) commit(b heldBatch) {
	r := w.run
	called, isFlushed := r.history.now(), w.random.IntN(8) == 0
	c := laneCall{
		laneKey: laneKey{w.term, b.queue}, from: b.First, to: b.End(),
		results: resultsOf(b.Bodies, fmt.Sprint("call ", called)),
		isStale: b.term != w.term, mustLast: !r.isLossy || isFlushed && r.keepsFlushed,
	}
	put := nodeproc.Put{Impatient: w.random.IntN(8) == 0}
	put.Options.Commit = &warmlog.Commit{
		Topic: inputTopic, QueueID: c.queue, Group: pipelineGroup, From: c.from, To: c.to,
	}
	if b.hasLast {
		put.Options.Commit.Last = b.Last
	}
	if isFlushed {
		put.Options.Durability = warmlog.Flushed
	}
	for _, result := range c.results {
		put.Messages = append(put.Messages, nodeproc.Message{Topic: resultTopic, Queue: c.queue, Body: result})
	}
	answer, err := w.send(put)
	if len(answer.Offsets) > 0 {
		c.at = answer.Offsets[0]
	}
	switch {
	case err == nil && answer.Moved != nil:
		c.outcome, c.at = laneMoved, answer.Moved.Offset
	case err == nil && answer.Error == "":
		c.outcome = laneAcknowledged
	case len(answer.Offsets) > 0:
		c.outcome = laneUnconfirmed
	default:
		c.outcome = laneUnknown
	}
	r.history.add(called, c)
}

// plantedFault is a mistake of the twins, which the checks must find.
type plantedFault string

const (
	resultsFirst plantedFault = "results and commit in two calls"
	commitFirst  plantedFault = "commit and results in two calls"
	withoutLast  plantedFault = "stalled twins without Last"
)

// send makes the call of a commit, or the calls of a planted fault.
func (w *twin) send(put nodeproc.Put) (nodeproc.Answer, error) {
	results, commit := nodeproc.Put{Messages: put.Messages}, nodeproc.Put{Options: put.Options}
	switch w.run.planted {
	case resultsFirst:
		stored, err := w.master.Put(results)
		if err != nil {
			return stored, err
		}
		answer, err := w.master.Put(commit)
		answer.Offsets = stored.Offsets
		return answer, err
	case commitFirst:
		if answer, err := w.master.Put(commit); err != nil || answer.Moved != nil || answer.Error != "" {
			return answer, err
		}
		return w.master.Put(results)
	}
	return w.master.Put(put)
}

// produce appends a block of inputs, and their IDs to the ledger in the same batch.
func (w *twin) produce() {
	queue, first := w.random.Int32N(pipelineQueues), w.run.blocks.Add(1)*inputsPerBlock
	var batch []nodeproc.Message
	for i := range 1 + w.random.Int64N(inputsPerBlock) {
		id, padding := fmt.Sprint(first+i), strings.Repeat(" ", w.random.IntN(800))
		batch = append(batch, nodeproc.Message{Topic: inputTopic, Queue: queue, Body: id + padding},
			nodeproc.Message{Topic: ledgerTopic, Queue: queue, Body: id})
	}
	_ = w.master.Append(batch...) // the ledger shows which inputs the log has
}
