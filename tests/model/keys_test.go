package model_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/store/dedup"
)

// retry sends messages with the unique keys of earlier ones, whatever has become of those.
func (r *run) retry(d dice) {
	for range pick(d, 1, 5, 20) {
		offers := r.drawOffers(d)
		for i := range offers {
			earlier := look(r, func(m *model) offer { return m.drawEarlier(d) })
			isInBatch := slices.ContainsFunc(offers, func(o offer) bool { return o.Key == earlier.Key })
			if earlier.Key != 0 && !isInBatch {
				offers[i].Key, offers[i].Queue.Topic = earlier.Key, earlier.Queue.Topic
			}
		}
		r.send(offers)
	}
}

// drawEarlier returns an earlier offer, often one of the last, or the zero value.
func (m *model) drawEarlier(d dice) offer {
	if len(m.works) == 0 {
		return offer{}
	}
	among := min(len(m.works), pick(d, 3, 100, len(m.works)))
	return m.works[len(m.works)-1-d.IntN(among)].offer
}

// outliveKeys retries messages once their keys must be free.
func (r *run) outliveKeys(d dice) {
	r.outlive(d, r.config.Deduplication.Window)
	r.retry(d)
}

// describeRetries adds the duplicates among some accepted offers to their event.
func (r *run) describeRetries(e *event, offers []offer, placed []warmlog.Appended) {
	for i, o := range offers {
		if !placed[i].Duplicate {
			continue
		}
		if e.Originals == nil {
			e.Originals = map[workID]int64{}
		}
		e.Originals[o.ID] = placed[i].PhysicalOffset
	}
	if slices.ContainsFunc(offers, offer.isRetry) {
		r.scan()
		e.Window = r.store.Stats().Deduplication.Window
	}
}

// keyState is the part of the model that judges deduplication.
type keyState struct {
	// holders are the records with each unique key. Those of a waiting message include its copies and its delivery.
	holders map[workID][]logged
	// freeBelow is a physical offset below which no record holds its key at the present reading of the clock.
	freeBelow int64
}

// answerRetries checks which of the last offers were duplicates, and leaves those out.
func (m *model) answerRetries(e *event) error {
	for _, w := range m.pending {
		var err error
		if original, isDuplicate := e.Originals[w.ID]; isDuplicate {
			err = m.checkDuplicate(w, original)
		} else if e.Kind == accepted && w.isRetry() {
			err = m.checkNew(w, e.Window)
		}
		if err != nil {
			return fmt.Errorf("the offer %+v at %d: %w", w.offer, m.clock(), err)
		}
	}
	m.leaveOut(func(w *work) bool {
		_, isDuplicate := e.Originals[w.ID]
		return isDuplicate
	})
	return nil
}

// leaveOut ends those of the last offers that the log must never have.
func (m *model) leaveOut(isDuplicate func(*work) bool) {
	for _, w := range m.pending {
		if isDuplicate(w) {
			w.fate = rejected
		}
	}
	m.pending = slices.DeleteFunc(m.pending, isDuplicate)
}

// checkDuplicate returns an error unless the record at a physical offset may hold the key of an offer.
func (m *model) checkDuplicate(w *work, original int64) error {
	i := slices.IndexFunc(m.holders[w.Key], func(r logged) bool { return r.Physical == original })
	if i < 0 || w.isStored() {
		return fmt.Errorf("it is a duplicate of %d, but is stored, or that is no record with its key", original)
	}
	r := m.holders[w.Key][i]
	hasLeftWindow := !m.wasWrong && m.now-r.Time > m.config.Deduplication.Window.Milliseconds()
	if hasLeftWindow || original < max(m.freeBelow, m.markedLow) || m.works[r.ID-1].isDeleted {
		return fmt.Errorf("it is a duplicate of %+v, which is old or deleted", *r.record)
	}
	return nil
}

// checkNew returns an error if another message holds the key of an offer. window is the one that the store reports.
func (m *model) checkNew(w *work, window time.Duration) error {
	c := m.config.Deduplication
	mayBeShort := m.wasWrong || m.announced > 0 || int64(len(m.log)) > c.MaxBytes/dedup.KeyBytes
	if window != c.Window && !mayBeShort {
		return fmt.Errorf("the window is %v without a reason", window)
	}
	if m.wentBack { // the store does not report the keys that a small correction of the clock costs
		window -= commitlog.MaxTimeLead * time.Millisecond
	}
	for _, r := range m.holders[w.Key] {
		// The delivery of another message can have followed the offer.
		isEarlier := r.ID != w.ID && !r.isCopy && !m.isDelivery(r)
		if age := m.ageOfKey(r); isEarlier && !m.works[r.ID-1].isDeleted && age < window {
			return fmt.Errorf("it is stored, but %+v is at most %v old; the window is %v", *r.record, age, window)
		}
	}
	return nil
}

// ageOfKey returns the highest age that the store may give a unique key. It forgets a key for good at any reading that
// makes it old. If the clock is then set back, the reported window must end after the store time of that key.
func (m *model) ageOfKey(r logged) (highest time.Duration) {
	for _, clock := range m.readings[r.reading:] {
		highest = max(highest, m.highestAge(r, clock))
	}
	if !m.works[r.ID-1].isAhead && !isFuture(r.Time, m.clock()) {
		highest = min(highest, time.Duration(max(m.clock()-r.Time, 0))*time.Millisecond)
	}
	return highest
}

// isDelivery reports whether a record is that of a waiting message in its queue.
func (m *model) isDelivery(r logged) bool {
	return m.works[r.ID-1].held && r.Queue == m.works[r.ID-1].Queue
}

// checkKeysFree returns an error if a segment that exceeds no limit has a key within the window.
func (m *model) checkKeysFree(e *expiry) error {
	for _, r := range m.logFrom(e.From) {
		if r.Physical >= e.From+e.Bytes {
			break
		}
		if r.ID == 0 || m.works[r.ID-1].Key == 0 {
			continue
		}
		if err := m.checkAge(r, m.config.Deduplication.Window); err != nil {
			return fmt.Errorf("it holds a unique key: %w", err)
		}
	}
	return nil
}
