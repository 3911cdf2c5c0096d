package model_test

import (
	"fmt"
	"slices"
	"strings"

	"github.com/warmlog/warmlog/schedule"
)

// fate is the state of an offered message.
type fate string

const (
	unanswered fate = "unanswered" // its append has not returned
	rejected   fate = "refused"    // or left out as a duplicate
	waiting    fate = "waiting"    // accepted, but not in its queue yet
	doubtful   fate = "doubtful"   // it waits, unless a cancellation has taken effect
	withdrawn  fate = "withdrawn"  // cancelled, or its topic was deleted
	delivered  fate = "delivered"
)

// work is an offered message.
type work struct {
	offer
	fate      fate
	timer     schedule.ID
	held      bool // the log has had a record in which it waits
	isAhead   bool // it was offered while the clock was ahead
	isDeleted bool // with its topic
}

// progress is the state of a message for a group.
type progress uint8

const (
	open      progress = iota
	finishing          // an acknowledgement may have taken effect
	inMemory           // acknowledged, but the log may lack that
	finished           // acknowledged, forwarded or a dead letter
)

// entry is a message in its queue.
type entry struct {
	logged
	groups    [maxGroups]progress
	trimmedBy int64 // physical offset of the trim record that has removed it, or 0
}

const maxGroups = 3

// queue is the newest generation of a queue. Retention does not shorten it.
type queue struct {
	entries []*entry // by offset
	readers [maxGroups]reader
	trimState
}

// reader is a group in a queue.
type reader struct {
	begun bool
	// from is the first offset whose deletion Batch.Lost must report, once the group has begun.
	from int64
	// lost is the sum of Batch.Lost, and lostOnce its part since Open from calls without an error.
	lost, lostOnce int64
	reports
}

// model is the expected state of a store.
type model struct {
	config *config
	totals totals
	step   int

	isCrowded bool
	limits    limits // of the run; Open may get none

	works    []*work // by ID − 1
	pending  []*work // the last offers, until they are answered
	queues   map[queueName]*queue
	places   map[workID]*entry
	deleting string      // a topic
	unsaved  []*progress // that were set to inMemory

	clockState
	logState
	keyState
}

const beginning = 1_700_000_000_000

func newModel(c *config) *model {
	m := &model{config: c, limits: c.Limits}
	m.setClock(beginning, 0)
	m.holders = map[workID][]logged{}
	m.queues = map[queueName]*queue{}
	m.places = map[workID]*entry{}
	m.positions = map[position]bool{}
	return m
}

func (m *model) queue(name queueName) *queue {
	if m.queues[name] == nil {
		m.queues[name] = &queue{}
	}
	return m.queues[name]
}

// apply changes the model. It returns an error if the event violates a rule.
func (m *model) apply(e *event) error {
	m.totals.count(e)
	defer m.applyToWindow(e)
	switch e.Kind {
	case stepBegins:
		m.step = e.Step
	case clockSet:
		m.setClock(e.Time, e.Skew)
		m.freeBelow = 0
	case outlived:
		return m.outlive(e.Physical, e.Age)
	case retaining:
		m.markRemovals(e.Physical)
		m.markedFalls = len(m.falls)
	case retained:
		if e.OK {
			m.savedFalls = m.markedFalls
		}
		return m.settleRemovals()
	case limited:
		m.limits = e.Limits
	case crowded, cleared:
		m.isCrowded = e.Kind == crowded
	case saved:
		m.settleUnsaved(finished)
	case opening:
		m.settleUnsaved(finishing)
	case recovered:
		m.excuseReports(e.Physical)
		m.forgetFalls()
		return m.recover()
	case offered:
		m.offer(e.Offers)
	case accepted, refused:
		if err := m.answerRetries(e); err != nil {
			return err
		}
		return m.answer(e.Kind == accepted, e.Timer)
	case stored:
		return m.store(e.Record)
	case cancelling, cancelled:
		return m.cancel(e)
	case deleting:
		m.deleting = e.Queue.Topic
	case deleted:
		m.deleteTopic(e.OK)
	case expiring:
		return m.expire(e.Expiry)
	case expired:
		return m.report(e.Expiry)
	case trimming:
		q := m.queue(e.Queue)
		q.requested = max(q.requested, int(e.Offsets[0]))
	case trimmed:
		return m.checkTrimmed(e.Queue, e.Offsets[0])
	case leased:
		return m.lease(e)
	case begun:
		r := &m.queue(e.Queue).readers[e.Group]
		r.begun, r.from = true, e.Offsets[0]
	case acking, acked:
		m.ack(e)
	}
	return nil
}

func (m *model) offer(offers []offer) {
	for _, o := range offers {
		w := &work{offer: o, fate: unanswered, isAhead: isFuture(m.clock(), m.now)}
		m.works = append(m.works, w)
		m.pending = append(m.pending, w)
	}
}

// answer ends the last offers.
func (m *model) answer(isAccepted bool, timer schedule.ID) error {
	for _, w := range m.pending {
		w.timer = timer
		switch {
		case !isAccepted && w.isStored():
			return fmt.Errorf("the log has message %d, but its append was refused or is incomplete", w.ID)
		case !isAccepted:
			w.fate = rejected
		case w.fate == unanswered:
			w.fate = waiting
		}
	}
	m.pending = nil
	return nil
}

// recover decides by the log what has become of an append that a kill has interrupted.
func (m *model) recover() error {
	for _, q := range m.queues {
		gone := int64(m.firstKept(q))
		for i := range q.readers {
			r := &q.readers[i]
			r.from = max(r.from, gone) // the process may have died before it recorded Batch.Lost
			r.lost, r.lostOnce = 0, 0
		}
	}
	isMissing := func(w *work) bool { return !w.isStored() }
	m.leaveOut(func(w *work) bool { return w.isRetry() && isMissing(w) })
	return m.answer(!slices.ContainsFunc(m.pending, isMissing), 0)
}

// isStored reports whether the log has had a record of a message.
func (w *work) isStored() bool { return w.held || w.fate == delivered }

// store adds a record of the log.
func (m *model) store(r *record) error {
	var w *work
	if r.ID > 0 {
		w = m.works[r.ID-1]
	}
	name, isDead := strings.CutPrefix(r.Queue.Topic, deadLetterPrefix)
	isWaiting := !isDead && !slices.Contains(topics, r.Queue.Topic)
	l := m.addToLog(r, isWaiting && w != nil && w.held)
	if w != nil && w.Key != 0 && !isDead {
		m.holders[w.Key] = append(m.holders[w.Key], l)
	}
	switch {
	case isWaiting && w == nil:
		return m.raisePoints(r)
	case w == nil:
		return fmt.Errorf("no producer has sent the record %+v", *r)
	case w.fate == rejected:
		return fmt.Errorf("the log has the refused message %+v", *r)
	case isWaiting:
		w.held = true
		return nil
	}
	q, added := m.queue(r.Queue), &entry{logged: l}
	if r.Offset != int64(len(q.entries)) {
		return fmt.Errorf("the record %+v does not continue its queue at %d", *r, len(q.entries))
	}
	q.entries = append(q.entries, added)
	if isDead {
		return m.bury(name, r.ID)
	}
	m.places[r.ID] = added
	return m.deliver(w, r)
}

// deliver checks the arrival of a message in its queue.
func (m *model) deliver(w *work, r *record) error {
	switch {
	case w.fate == delivered || w.fate == withdrawn:
		return fmt.Errorf("message %+v is delivered at %d, but it was %s before", w.offer, r.Physical, w.fate)
	case w.Queue != r.Queue:
		return fmt.Errorf("message %+v is delivered to %v", w.offer, r.Queue)
	case r.Time < w.Due && !m.wentBack:
		return fmt.Errorf("message %+v is delivered %d ms early", w.offer, w.Due-r.Time)
	}
	w.fate = delivered
	return nil
}

// bury finishes a message that has become a dead letter of a group.
func (m *model) bury(group string, id workID) error {
	g := slices.IndexFunc(m.config.Groups, func(g groupConfig) bool { return g.Name == group })
	state := &m.places[id].groups[g]
	if *state >= inMemory {
		return fmt.Errorf("message %d is a dead letter, but group %s has finished it before", id, group)
	}
	*state = finished
	return nil
}

func (m *model) cancel(e *event) error {
	w := m.works[e.ID-1]
	switch {
	case e.Kind == cancelling && w.fate == waiting:
		w.fate = doubtful
	case e.Kind == cancelling:
	case e.OK && w.fate == delivered:
		return fmt.Errorf("message %d is cancelled, but it was delivered", w.ID)
	case e.OK:
		w.fate = withdrawn
	case w.fate == doubtful:
		w.fate = waiting
	}
	return nil
}

// deleteTopic ends a deletion. Messages that were delivered during it belong to the deleted generation.
func (m *model) deleteTopic(isDone bool) {
	topic := m.deleting
	m.deleting = ""
	if !isDone {
		return
	}
	for name := range m.queues {
		if name.Topic == topic {
			m.queues[name] = &queue{}
		}
	}
	for _, w := range m.works {
		if w.Queue.Topic != topic {
			continue
		}
		w.isDeleted = true
		if w.fate == waiting || w.fate == doubtful {
			w.fate = withdrawn
		}
	}
}

const lostFormat = "group %s has lost %d messages of %v, but Batch.Lost reports %d"

func (m *model) lease(e *event) error {
	q, name := m.queue(e.Queue), m.config.Groups[e.Group].Name
	for _, offset := range e.Offsets {
		state := &q.entries[offset].groups[e.Group]
		if *state >= inMemory {
			return fmt.Errorf("group %s leases offset %d of %v, which it has finished", name, offset, e.Queue)
		}
		*state = open
	}
	r := &q.readers[e.Group]
	r.lost += e.Lost
	if !e.OK || e.Lost == 0 {
		return nil
	}
	r.lostOnce += e.Lost
	gone := q.entries[:m.firstKept(q)]
	if n := int64(len(gone)) - count(gone, e.Group, finished); r.lostOnce > n {
		return fmt.Errorf(lostFormat, name, n, e.Queue, r.lostOnce)
	}
	return nil
}

func (m *model) ack(e *event) {
	for _, offset := range e.Offsets {
		switch state := &m.queue(e.Queue).entries[offset].groups[e.Group]; {
		case *state >= inMemory:
		case e.Kind == acking:
			*state = finishing
		case e.OK && e.InMemory:
			*state = inMemory
			m.unsaved = append(m.unsaved, state)
		case e.OK:
			*state = finished
		default:
			*state = open
		}
	}
}

// settleUnsaved gives the messages whose acknowledgement was in memory another state.
func (m *model) settleUnsaved(to progress) {
	for _, state := range m.unsaved {
		*state = to
	}
	m.unsaved = nil
}

// waitingWork returns the accepted messages that have not reached their queues.
func (m *model) waitingWork() (all []*work) {
	for _, w := range m.works {
		if w.fate == waiting || w.fate == doubtful {
			all = append(all, w)
		}
	}
	return all
}

// queuesOf returns the queues of a group.
func (m *model) queuesOf(group int) (all []queueName) {
	for _, topic := range m.config.Groups[group].Topics {
		for id := range m.config.Queues {
			all = append(all, queueName{topic, id})
		}
	}
	return all
}

// firstAt returns the offset of the first message at or after a physical offset.
func (q *queue) firstAt(physical int64) int {
	i, _ := slices.BinarySearchFunc(q.entries, physical, func(e *entry, at int64) int { return int(e.Physical - at) })
	return i
}

// count returns the number of entries that have a state for a group.
func count(entries []*entry, group int, state progress) (n int64) {
	for _, e := range entries {
		if e.groups[group] == state {
			n++
		}
	}
	return n
}
