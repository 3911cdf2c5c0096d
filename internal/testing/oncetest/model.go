package oncetest

import (
	"slices"

	"github.com/anishathalye/porcupine"
)

// queues is the number of queues of a topic.
const queues = 2

// slot is an offset of a queue.
type slot struct {
	queue  int32
	offset int64
}

func (p Place) slot() slot { return slot{p.Queue, p.Offset} }

// state is a topic in the written log. It is immutable, because porcupine returns to earlier states.
type state struct {
	ends [queues]int64
	keys [queues]*taken // in this term, the newest first
}

// taken is an element of a list of keys.
type taken struct {
	key      string
	batch    []Place // see batchFrom
	previous *taken
}

func (s state) equal(other state) bool {
	for q, a := range s.keys {
		for b := other.keys[q]; a != b; a, b = a.previous, b.previous {
			if a == nil || b == nil || a.key != b.key || !slices.Equal(a.batch, b.batch) {
				return false
			}
		}
	}
	return s.ends == other.ends
}

// model specifies the appends to one topic in one term.
type model struct {
	first state
	keys  map[string][]Place // in the log that the term has found
	// written has the records of each append, if its answer or a later log shows them.
	written map[int][]Record
	// claimed are the slots of those records. No other append can have had them, which keeps the search short.
	claimed map[slot]bool
}

// newModel returns the model of a topic, in a term that begins with a log.
func newModel(topic string, log []Record, written map[int][]Record) *model {
	m := &model{keys: map[string][]Place{}, written: written, claimed: map[slot]bool{}}
	for i, r := range log {
		if r.Topic == topic {
			m.first.ends[r.Queue], m.keys[r.Key] = r.Offset+1, batchFrom(log[i:])
		}
	}
	return m
}

// batchFrom returns the places that the key of the first record stands for as a batch key: its own, and those of the
// records without a key that follow it in its append.
func batchFrom(records []Record) []Place {
	batch := []Place{records[0].Place}
	for _, r := range records[1:] {
		if r.ID != records[0].ID || r.Key != "" {
			break
		}
		batch = append(batch, r.Place)
	}
	return batch
}

// find returns the batch of a key, or nil if the key is free.
func (m *model) find(s state, key string) []Place {
	if key == "" {
		return nil
	}
	for _, list := range s.keys {
		for ; list != nil; list = list.previous {
			if list.key == key {
				return list.batch
			}
		}
	}
	return m.keys[key]
}

// put returns the places that an append gets, and the records that it writes. It ignores the expected end. The model
// has no bytes and no clock, so it takes the rest of a place from the written record, if that is known.
func (m *model) put(s state, o *operation) (next state, places []Placed, records []Record) {
	if batch := m.find(s, o.Messages[0].Key); o.IsBatchKey && batch != nil {
		for _, p := range batch {
			places = append(places, Placed{p, true})
		}
		return s, places, nil
	}
	for i, message := range o.Messages {
		twin := slices.IndexFunc(records, func(r Record) bool { return r.Key != "" && r.Key == message.Key })
		if batch := m.find(s, message.Key); batch != nil {
			places = append(places, Placed{batch[0], true})
		} else if twin >= 0 {
			places = append(places, Placed{records[twin].Place, true})
		} else {
			p := Place{Queue: message.Queue, Offset: s.ends[message.Queue]}
			if known := m.written[o.ID]; len(records) < len(known) && known[len(records)].slot() == p.slot() {
				p = known[len(records)].Place
			}
			s.ends[p.Queue]++
			places, records = append(places, Placed{p, false}), append(records, o.record(i, p))
		}
	}
	for i, r := range records {
		if r.Key != "" {
			s.keys[r.Queue] = &taken{r.Key, batchFrom(records[i:]), s.keys[r.Queue]}
		}
	}
	return s, places, records
}

// meetsExpectation reports whether an append may succeed with some places. With an expected end, they must be all new
// or all duplicates, and those for the first queue must count up from that end.
func (o *operation) meetsExpectation(places []Placed) bool {
	if o.Expected == nil {
		return true
	}
	if len(places) != len(o.Messages) {
		return false
	}
	next := slot{o.Messages[0].Queue, *o.Expected}
	for i, p := range places {
		if p.Duplicate != places[0].Duplicate {
			return false
		}
		if o.Messages[i].Queue == next.queue {
			if p.slot() != next {
				return false
			}
			next.offset++
		}
	}
	return true
}

// takenKey returns the key of the first duplicate among the places of an append, or "".
func (o *operation) takenKey(places []Placed) string {
	if i := slices.IndexFunc(places, func(p Placed) bool { return p.Duplicate }); i >= 0 {
		return o.Messages[i].Key
	}
	return ""
}

// step reports whether an append can be the next one, and returns the state after it.
//
// An append without an answer may never have reached the log. It needs no case of its own: it lasts for ever, so it can
// be the last of its term, where it affects no other.
func (m *model) step(s state, o *operation) (bool, state) {
	next, places, records := m.put(s, o)
	known, a := m.written[o.ID], o.answer
	if !o.meetsExpectation(places) {
		isRight := a.Outcome == Conflict && a.End == s.ends[o.Messages[0].Queue] && a.Key == o.takenKey(places)
		return known == nil && (a.Outcome == "" || isRight), s
	}
	if a.Outcome == "" && known == nil {
		return !slices.ContainsFunc(records, func(r Record) bool { return m.claimed[r.slot()] }), next
	}
	return slices.Equal(records, known) && (a.Outcome == "" || slices.EqualFunc(places, a.Places, fits)), next
}

// fits reports whether a result is the one that the model has predicted.
func fits(want, got Placed) bool {
	if want.Size == 0 { // the original has no answer, and was lost
		return want.Duplicate == got.Duplicate && want.slot() == got.slot()
	}
	return want == got
}

func (m *model) forPorcupine() porcupine.Model {
	return porcupine.Model{
		Init:  func() any { return m.first },
		Step:  func(s, o, _ any) (bool, any) { return m.step(s.(state), o.(*operation)) },
		Equal: func(a, b any) bool { return a.(state).equal(b.(state)) },
	}
}
