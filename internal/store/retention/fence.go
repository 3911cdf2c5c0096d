package retention

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/generation"
)

// Fence orders the trims of Limits.TrimConsumed with the setbacks of a topic: a new group, or one that goes back.
//
// A check counts the groups first, and trims later. It cannot lock them in between, because it calls functions of the
// user and waits for the disk. So the owner of a group reports each setback, and the check passes the fence before it
// appends its trims:
//
//   - After a setback since the count, the trims of the topic do not pass, and the check counts again.
//   - A setback that comes later is ordered after these trims. The call that makes it waits until readers see them, and
//     a new group begins at their end.
//
// Its methods may be called concurrently, and all but Await with any lock held. A nil fence guards no topic.
type Fence struct {
	topics atomic.Pointer[map[string]bool] // of Limits.TrimConsumed; immutable
	term   func() int64

	// mu guards the following fields. No other lock is taken with it.
	mu       sync.Mutex
	setbacks map[string]bool // the topics with one since the count began; nil between checks
	holds    map[string]int  // by topic
	trimmed  map[string]bool // the topics whose trims have passed in this check
	ended    chan struct{}   // closed at the end of this check
	// passed has the cuts that are being appended, and appended the last ones in the log.
	passed, appended map[consumequeue.Named]cut
}

// cut is the offset at which a queue begins after a trim. Readers do not see that before enough slaves have its record.
type cut struct {
	below, term int64
	generation  *generation.Generation
}

func (c cut) counts(term int64) bool {
	return c.generation != nil && c.term == term && !c.generation.Ended()
}

func newFence(term func() int64) *Fence {
	return &Fence{term: term, holds: map[string]int{}, appended: map[consumequeue.Named]cut{}}
}

func (f *Fence) setTopics(topics []string) {
	set := make(map[string]bool, len(topics))
	for _, topic := range topics {
		set[topic] = true
	}
	f.topics.Store(&set)
}

// Guards reports whether a topic is one of Limits.TrimConsumed. It takes no lock.
func (f *Fence) Guards(topic string) bool { return f != nil && (*f.topics.Load())[topic] }

// Note reports a setback. A count that begins after the call must find the group.
func (f *Fence) Note(topic string) {
	if !f.Guards(topic) {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.setbacks != nil {
		f.setbacks[topic] = true
	}
}

// Hold lets no trim of a topic pass until release is called. It is for a group that has yet to choose its offset.
func (f *Fence) Hold(topic string) (release func()) {
	if !f.Guards(topic) {
		return func() {}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.holds[topic]++
	return func() {
		f.Note(topic)
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.holds[topic]--; f.holds[topic] == 0 {
			delete(f.holds, topic)
		}
	}
}

// Await waits until readers see the trims of a topic that have passed, the slaves lag, or ctx ends.
func (f *Fence) Await(ctx context.Context, topic string) {
	if !f.Guards(topic) {
		return
	}
	f.mu.Lock()
	isTrimmed, ended := f.trimmed[topic], f.ended
	f.mu.Unlock()
	if !isTrimmed {
		return
	}
	select {
	case <-ended:
	case <-ctx.Done():
	}
}

// First returns the offset below which the trims that have passed remove the messages of a queue, or 0.
func (f *Fence) First(topic string, id int32) (first int64) {
	if !f.Guards(topic) {
		return 0
	}
	q := consumequeue.Named{Topic: topic, ID: id}
	f.mu.Lock()
	cuts := [...]cut{f.appended[q], f.passed[q]}
	f.mu.Unlock()
	for _, c := range cuts {
		if c.counts(f.term()) {
			first = max(first, c.below)
		}
	}
	return first
}

// begin is called before a check counts the groups. The check calls end when it has waited for its trims.
func (f *Fence) begin(term int64) (end func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.appended, func(_ consumequeue.Named, c cut) bool { return !c.counts(term) })
	f.setbacks, f.trimmed, f.ended = map[string]bool{}, map[string]bool{}, make(chan struct{})
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		close(f.ended)
		f.setbacks, f.trimmed = nil, nil
	}
}

// pass returns those of some trims that may be appended, and overwrites the list. The caller then calls settle.
func (f *Fence) pass(term int64, all []removal) []removal {
	f.mu.Lock()
	defer f.mu.Unlock()
	all = slices.DeleteFunc(all, func(t removal) bool { return f.setbacks[t.Topic] || f.holds[t.Topic] > 0 })
	f.passed = make(map[consumequeue.Named]cut, len(all))
	for _, t := range all {
		f.trimmed[t.Topic], f.passed[t.Queue()] = true, cut{t.to, term, t.generation}
	}
	return all
}

// settle notes whether the log has the trims of the last call of pass.
func (f *Fence) settle(isAppended bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if isAppended {
		maps.Copy(f.appended, f.passed)
	}
	f.passed = nil
}
