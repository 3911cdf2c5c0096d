// Package oncetest checks that appends with unique keys and expected ends happen exactly once, whatever faults occur.
// Concurrent writers of a [Workload] report their calls to a [History], which porcupine compares with a model.
//
// Keys and ends are judged by the written log, whose unconfirmed tail a fault can take back. A master that was replaced
// can even report conflicts until it learns that. So a whole history is not linearizable. It consists of terms instead:
// a term lasts from an Open or a promotion to the next kill or change of the role, and its log only grows.
//
//   - Within a term, all appends are linearizable, confirmed or not. They start from the log that the term has found.
//   - A log that has a record of a term continues the log of that term, and has all records of that append.
//   - The final log has each message whose place was confirmed, as a duplicate too, or that a reader has got.
//
// Each body names its append. That shows which of the appends without an answer have reached a later log.
package oncetest

import (
	"fmt"
	"slices"
	"sync"
)

// Message is a message of a [Call].
type Message struct {
	Queue int32
	Key   string // empty: none
}

// Call is the beginning of an append.
type Call struct {
	ID       int // unique in the history; a retry has a new one
	Term     int
	Topic    string
	Messages []Message
	// IsBatchKey makes the key of the first message that of the batch. The others have none.
	IsBatchKey bool
	Expected   *int64
	Flushed    bool
}

// Place is the place of a record. Without a Size, only Queue and Offset are known.
type Place struct {
	Queue          int32
	Offset         int64
	Physical, Time int64
	Size           int32
}

// Placed is the result for one message.
type Placed struct {
	Place
	Duplicate bool
}

// Outcome is the kind of an [Answer].
type Outcome string

// These are the outcomes. An append that has no answer, or has failed with the store, has none of them.
const (
	Acknowledged Outcome = "acknowledged"
	Unconfirmed  Outcome = "unconfirmed" // it has places, but its wait has failed
	Conflict     Outcome = "conflict"
	Refused      Outcome = "refused"
)

// Answer is the end of an append.
type Answer struct {
	ID      int
	Outcome Outcome
	Places  []Placed
	End     int64  // of a conflict
	Key     string // that has caused a conflict
	// IsCanceled is set if the end of its context has refused an append.
	IsCanceled bool
}

// Record is a record of a log. It has message Index of the call with an ID.
type Record struct {
	ID, Index  int
	Topic, Key string
	Place
}

// Found is the next part of the log with which a term begins.
type Found struct {
	Term    int
	Records []Record
}

// Event is a report to a history. One of its fields is set. As JSON it fits into a line of 64 KiB.
type Event struct {
	Found  *Found  `json:",omitempty"`
	Call   *Call   `json:",omitempty"`
	Answer *Answer `json:",omitempty"`
	Read   *Record `json:",omitempty"` // a reader has got it
}

// operation is an append. Its times are the numbers of its events.
type operation struct {
	Call
	answer           Answer
	called, returned int64
}

func (o *operation) String() string {
	expected := "any end"
	if o.Expected != nil {
		expected = fmt.Sprint("end ", *o.Expected)
	}
	return fmt.Sprintf("append %d in term %d at time %d to %d, of %v to %s at %s, batch key %v, flushed %v: %+v",
		o.ID, o.Term, o.called, o.returned, o.Messages, o.Topic, expected, o.IsBatchKey, o.Flushed, o.answer)
}

// History collects events. The zero value is empty. Its methods may be called concurrently.
type History struct {
	// OnlyFlushed says that only Flushed appends must survive, as in a Written store whose power is cut.
	OnlyFlushed bool

	mu         sync.Mutex
	now        int64
	logs       map[int][]Record // at the beginning of each term
	operations []*operation
	byID       map[int]*operation
	reads      []Record
}

// Add adds an event. The order of the events is their order in time, so a call must be added before it begins.
func (h *History) Add(e Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.now++; h.logs == nil {
		h.logs, h.byID = map[int][]Record{}, map[int]*operation{}
	}
	switch {
	case e.Found != nil:
		h.logs[e.Found.Term] = append(h.logs[e.Found.Term], e.Found.Records...)
	case e.Call != nil:
		o := &operation{Call: *e.Call, called: h.now}
		h.operations, h.byID[o.ID] = append(h.operations, o), o
	case e.Answer != nil:
		o := h.byID[e.Answer.ID]
		o.answer, o.returned = *e.Answer, h.now
	case e.Read != nil:
		h.reads = append(h.reads, *e.Read)
	}
}

// Resume returns the state from which the workload of a new process continues.
func (h *History) Resume() (r Resumption) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, o := range slices.Backward(h.operations) {
		r.LastID = max(r.LastID, o.ID)
		if len(r.Doubtful) < maxDoubtful && o.answer.Outcome != Conflict && o.answer.Outcome != Refused &&
			!h.isConfirmed(o) {
			r.Doubtful = append(r.Doubtful, o.Call)
		}
	}
	return r
}

// isConfirmed reports whether the places of an append must survive all faults.
func (h *History) isConfirmed(o *operation) bool {
	return o.answer.Outcome == Acknowledged && (o.Flushed || !h.OnlyFlushed)
}

// Counts tell what a history has covered.
type Counts struct {
	Terms, Appends, Reads int
	Duplicates            int // acknowledged messages that were left out
	Winners               int // acknowledged appends that were stored at an expected end
	Outboxes              int // winners with a message for another queue
	Retries               int // acknowledged appends that had been stored at their expected end before
	Batches               int // acknowledged appends that have found several messages by their batch key
	Conflicts             int
	TakenKeys             int // conflicts that a key has caused
	Unconfirmed           int // appends whose wait has failed
	Unanswered            int // appends that a kill has ended
	Lost                  int // records with a reported place that the newest term has not found
}

// Covers reports whether a history had each kind of answer, and reads. The other counts depend on the kind of fault.
func (c Counts) Covers() bool {
	return min(c.Reads, c.Duplicates, c.Winners, c.Outboxes, c.Retries, c.Batches) > 0 &&
		min(c.Conflicts, c.TakenKeys, c.Unconfirmed) > 0
}

// Counts counts the events so far. Terms must be numbered in the order of their beginning.
func (h *History) Counts() Counts {
	h.mu.Lock()
	defer h.mu.Unlock()
	c, newest := Counts{Terms: len(h.logs), Appends: len(h.operations), Reads: len(h.reads)}, 0
	if n := len(h.operations); n > 0 { // its term has reported all of its log
		newest = h.operations[n-1].Term
	}
	found := map[int]bool{}
	for _, r := range h.logs[newest] {
		found[r.ID] = true
	}
	for _, o := range h.operations {
		stored := len(o.stored())
		if o.Term < newest && !found[o.ID] {
			c.Lost += stored
		}
		switch o.answer.Outcome {
		case "":
			c.Unanswered++
		case Unconfirmed:
			c.Unconfirmed++
		case Conflict:
			c.Conflicts++
			if o.answer.Key != "" {
				c.TakenKeys++
			}
		case Acknowledged:
			c.addAcknowledged(o, stored)
		}
	}
	return c
}

// addAcknowledged counts an append that has stored a number of messages.
func (c *Counts) addAcknowledged(o *operation, stored int) {
	duplicates := len(o.answer.Places) - stored
	c.Duplicates += duplicates
	if o.IsBatchKey && duplicates > 1 {
		c.Batches++
	}
	switch {
	case o.Expected == nil:
	case stored == 0:
		c.Retries++
	default:
		c.Winners++
		if slices.ContainsFunc(o.Messages, func(m Message) bool { return m.Queue != o.Messages[0].Queue }) {
			c.Outboxes++
		}
	}
}

// record returns the record for place i of an answer. With a batch key there can be more places than messages.
func (o *operation) record(i int, p Place) Record {
	r := Record{ID: o.ID, Index: i, Topic: o.Topic, Place: p}
	if i < len(o.Messages) {
		r.Key = o.Messages[i].Key
	}
	return r
}

// stored returns the records that an append has written according to its answer.
func (o *operation) stored() (all []Record) {
	for i, p := range o.answer.Places {
		if !p.Duplicate {
			all = append(all, o.record(i, p.Place))
		}
	}
	return all
}
