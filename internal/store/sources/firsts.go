package sources

import (
	"encoding/json"
	"fmt"
	"maps"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
)

// Report has the beginnings of the queues at a source. It omits those that begin with 0.
type Report struct {
	// At is a physical offset up to which the beginnings include all trims and deletions.
	At     int64
	Firsts map[consumequeue.Named]int64
}

// firsts are beginnings in the table. Each belongs to the generation that its queue had at the physical offset At. So
// they count only while this log has the tombstones from there on, and [Table.Advance] moves them on before it loses
// any. In the zero value nothing is known.
type firsts Report

// firstIn returns the beginning of a queue, or 0. The caller holds mu.
func (t *Table) firstIn(f *firsts, q consumequeue.Named) (first int64, isKnown bool) {
	if !t.isValid(f) {
		return 0, false
	}
	if t.options.Tombstones().Below(q.Topic, q.ID) > f.At {
		return 0, true
	}
	return f.Firsts[q], true
}

func (t *Table) isValid(f *firsts) bool { return f.At > 0 && f.At >= t.options.Log.Min() }

// SetReport takes the report of a node, unless that is another store than the one in the table.
func (t *Table) SetReport(name string, r Report) {
	p := t.present()
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.nodes[name]; e != nil && e.IsStore(p.peer(name).ID) && t.isValid((*firsts)(&r)) {
		// This log may yet get other deletions than those of the source, after a fail-over.
		r.At = min(r.At, max(t.options.Dispatched(), t.options.Log.Min()))
		e.firsts, t.isDirty = firsts(r), true
	}
}

// HasOthers reports whether the table knows of another node.
func (t *Table) HasOthers() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.nodes) > 1
}

// Advance prepares the deletion of the oldest segment. trimmed has the beginnings that only trims in that segment
// prove, and an At beyond it.
func (t *Table) Advance(trimmed Report) {
	t.mu.Lock()
	defer t.mu.Unlock()
	hasSource, hasOlder := false, false
	for _, e := range t.nodes {
		if t.isSelfLocked(e) {
			continue
		}
		hasSource = hasSource || e.Standing == Source
		hasOlder = hasOlder || e.Start < t.options.Log.Min()
		if t.isValid(&e.firsts) {
			t.advance(&e.firsts, trimmed.At)
		}
	}
	if !hasOlder || !t.isValid(&t.trimmed) { // the earlier trims concern no node any more
		t.trimmed = firsts{Firsts: map[consumequeue.Named]int64{}}
	}
	t.advance(&t.trimmed, trimmed.At)
	for q, first := range trimmed.Firsts {
		t.trimmed.Firsts[q] = max(t.trimmed.Firsts[q], first)
	}
	t.isDirty = t.isDirty || hasSource
}

// StartOver forgets all beginnings before the whole log is deleted. They can be from trims in an abandoned epoch, and
// would hide other messages in the next log.
func (t *Table) StartOver() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range t.nodes {
		e.firsts = firsts{}
	}
	t.trimmed, t.isDirty = firsts{}, t.isDirty || len(t.nodes) > 1
}

// advance drops the beginnings of the queues that were deleted, and lets the others count from a physical offset on.
func (t *Table) advance(f *firsts, at int64) {
	tombstones := t.options.Tombstones()
	isDeleted := func(q consumequeue.Named, _ int64) bool { return tombstones.Below(q.Topic, q.ID) > f.At }
	maps.DeleteFunc(f.Firsts, isDeleted)
	f.At = max(f.At, at)
}

// encodedReport is a report as JSON.
type encodedReport struct {
	At     int64          `json:"at"`
	Topics []encodedTopic `json:"topics,omitempty"`
}

type encodedTopic struct {
	Topic  []byte          `json:"topic"` // need not be UTF-8
	Firsts map[int32]int64 `json:"firsts"`
}

// MarshalJSON implements [json.Marshaler].
func (r Report) MarshalJSON() ([]byte, error) {
	encoded, index := encodedReport{At: r.At}, map[string]int{}
	for q, first := range r.Firsts {
		i, ok := index[q.Topic]
		if !ok {
			i, index[q.Topic] = len(encoded.Topics), len(encoded.Topics)
			encoded.Topics = append(encoded.Topics, encodedTopic{[]byte(q.Topic), map[int32]int64{}})
		}
		encoded.Topics[i].Firsts[q.ID] = first
	}
	return json.Marshal(encoded)
}

// UnmarshalJSON implements [json.Unmarshaler].
func (r *Report) UnmarshalJSON(text []byte) error {
	var encoded encodedReport
	if err := json.Unmarshal(text, &encoded); err != nil {
		return err
	}
	*r = Report{At: encoded.At, Firsts: map[consumequeue.Named]int64{}}
	for _, topic := range encoded.Topics {
		name := string(topic.Topic)
		for id, first := range topic.Firsts {
			if first < 0 || !consumequeue.Valid(topic.Topic, id) {
				return fmt.Errorf("queue %.300q/%d cannot begin at %d", name, id, first)
			}
			r.Firsts[consumequeue.Named{Topic: name, ID: id}] = first
		}
	}
	return nil
}
