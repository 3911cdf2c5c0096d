package model_test

import (
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// fill appends until several producers are refused, or until they have sent more than the disk holds.
func (r *run) fill(d dice) {
	const recordBytes = 150 // without the body
	left, refusals := r.config.diskBytes(), 0
	if r.disk == "" { // a directory does not fill up
		left /= 8
	}
	for left > 0 && refusals < 8 {
		offers := r.drawOffers(d)
		if !r.send(offers) {
			refusals++
		}
		for _, o := range offers {
			left -= int64(o.Body) + recordBytes
		}
	}
	if refusals > 0 && !look(r, func(m *model) bool { return m.isCrowded }) {
		r.add(event{Kind: filled})
	}
	if refusals > 0 && len(r.config.Groups) > 0 && d.percent(50) {
		r.consumeInMemory(d)
	}
}

// consumeInMemory lets groups work until their progress stays in memory, and may then end the session.
func (r *run) consumeInMemory(d dice) {
	const maxRounds = 40
	for i := 0; i < maxRounds && !r.isUnsaved(); i++ {
		r.consume(d)
	}
	r.consume(d)
	r.answerLeases(d)
	switch d.IntN(3) {
	case 0:
		r.kill()
	case 1:
		r.restart(d)
	}
}

// drain finishes all work, and waits until the store accepts messages again.
func (r *run) drain(d dice) {
	r.clear()
	r.setClock(0, 0)
	if removesAll := r.config.Trims || r.config.TopicAges; removesAll && d.percent(60) {
		r.deliverAll()
		r.removeAll(d)
	}
	if d.percent(50) {
		r.consumeAll(1)
		if look(r, (*model).waitingBytes) < r.config.diskBytes()/16 { // waiting messages must not keep the log
			r.resume(d)
		}
	}
	r.deliverAll()
	r.consumeAll(1)
	if r.disk != "" && d.percent(40) {
		r.shrinkCrowded()
	}
	r.resume(d)
	r.add(event{Kind: drained})
}

// waitingBytes estimates the size of the records of waiting messages.
func (m *model) waitingBytes() (bytes int64) {
	const recordBytes = 400 // with the record of the journal, and without the body
	for _, w := range m.waitingWork() {
		bytes += int64(w.Body) + recordBytes
	}
	return bytes
}

// deliverAll lets the longest delay pass. The space for all deliveries is set aside, so they need no retention, unless
// DeleteAbove lets producers take that space.
func (r *run) deliverAll() {
	r.setClock(0, 0)
	r.wake() // the scheduler notices a clock that was set back
	r.setClock(look(r, (*model).longestWait), 0)
	extraWaits := maxExtraWaits
	waitfor.Success(r.t, "the deliveries", func() error {
		r.wake()
		for ; extraWaits > 0 && look(r, (*model).hasWorkFromAhead); extraWaits-- {
			r.setClock(look(r, (*model).longestWait), 0)
			r.wake()
		}
		err := look(r, (*model).checkDelivered)
		if err == nil {
			return nil
		}
		err = fmt.Errorf("%w; Health: %v", err, r.store.Health())
		if r.limits().DeleteAbove == 0 {
			r.must("deliver", err)
		}
		r.consumeAll(1)
		r.retain()
		return err
	})
}

// longestWait returns the time after which all waiting messages are due. After the clock was set back, a message may
// wait for its whole delay again.
func (m *model) longestWait() (longest time.Duration) {
	for _, w := range m.waitingWork() {
		wait := time.Duration(w.Due-m.clock()) * time.Millisecond
		if m.wentBack {
			wait = w.Delay + time.Minute // store times can be a minute ahead of the clock
		}
		longest = max(longest, wait)
	}
	return longest
}

// maxExtraWaits is the number of further delays for which the message of a clock that was ahead may wait. The scheduler
// can miss a step back until the message is the first of its level. It takes a jump past that step for a correction.
const maxExtraWaits = 4

// hasWorkFromAhead reports whether such a message still waits, or may keep later ones of its level waiting.
func (m *model) hasWorkFromAhead() bool {
	return m.checkDelivered() != nil && slices.ContainsFunc(m.works, func(w *work) bool {
		isInLevel := w.fate == withdrawn && w.Level > 0
		return w.isAhead && (w.fate == waiting || isInLevel)
	})
}

func (m *model) checkDelivered() error {
	late := slices.DeleteFunc(m.waitingWork(), func(w *work) bool { return w.fate == doubtful })
	if len(late) > 0 {
		return fmt.Errorf("%d waiting messages are not delivered, such as %+v", len(late), late[0].offer)
	}
	return nil
}

func (r *run) wake() {
	r.must("Dispatch", r.store.Dispatch(r.t.Context()))
	r.scheduler.Wake()
	r.scan()
}

// consumeAll lets all groups lease and acknowledge their messages, in batches of a size. Workers abandon their earlier
// leases.
func (r *run) consumeAll(size int) {
	const maxIdleRounds = 4 // after which each lease has expired, also if the clock was wrong
	clear(r.leases[:])
	for idleRounds := 0; ; {
		r.dispatch()
		logMin, end := r.store.Bounds()
		if r.consumeRound(size) {
			idleRounds = 0
			continue
		}
		err := look(r, func(m *model) error { return m.checkFinished(logMin, end, r.dispatched) })
		if err == nil && idleRounds > 0 { // a lease of a killed worker is not in the model
			return
		}
		idleRounds++
		if idleRounds > maxIdleRounds {
			r.must("the groups get no more messages", err)
		}
		r.setClock(longestLease, 0)
	}
}

// consumeRound waits until a group has acknowledged a message, or all groups are idle. It reports the former.
// Retention runs only while dead letters lack space.
func (r *run) consumeRound(size int) (hasAcked bool) {
	waitfor.State(r.t, "space for the groups", func() (string, bool) {
		isIdle := true
		for g := range r.config.Groups {
			for _, name := range look(r, func(m *model) []queueName { return m.queuesOf(g) }) {
				acked, idle := r.consumeQueue(g, name, size)
				hasAcked, isIdle = hasAcked || acked, isIdle && idle
			}
		}
		if hasAcked || isIdle {
			return "", true
		}
		if !r.isBounded() {
			r.lowerMaxBytes()
		}
		r.retain()
		r.setClock(longestLease, 0)
		return r.describe(), false
	})
	return hasAcked
}

// consumeQueue acknowledges some messages. isIdle reports that there were none.
func (r *run) consumeQueue(g int, name queueName, size int) (hasAcked, isIdle bool) {
	const maxBatches = 100
	for range maxBatches {
		leases, isEmpty := r.take(g, name, size)
		if len(leases) == 0 {
			return hasAcked, isEmpty && !hasAcked
		}
		r.ack(g, leases...)
		hasAcked = true
	}
	return true, false
}

// describe returns the state of a store that does not drain.
func (r *run) describe() string {
	used, all, _ := r.store.Disk()
	low, end := r.store.Bounds()
	const format = "log of %d bytes, %d of %d bytes used, limits %+v, Health: %v"
	return fmt.Sprintf(format, end-low, used, all, r.limits(), r.store.Health())
}

// checkFinished returns an error if a group has not finished a message between two physical offsets, or if Batch.Lost
// has not reported one before them. The trim records below dispatched count.
func (m *model) checkFinished(logMin, end, dispatched int64) error {
	for g, c := range m.config.Groups {
		for _, name := range m.queuesOf(g) {
			q := m.queue(name)
			first := q.firstShown(logMin, dispatched)
			if n := count(q.entries[first:q.firstAt(end)], g, open); n > 0 {
				return fmt.Errorf("group %s has not finished %d messages of %v", c.Name, n, name)
			}
			reader := q.readers[g]
			lost := count(q.entries[min(int(reader.from), first):first], g, open)
			if reader.begun && lost > reader.lost {
				return fmt.Errorf(lostFormat, c.Name, lost, name, reader.lost)
			}
		}
	}
	return nil
}

// reservedBytes returns the size of the files in the store's reserve.
func (r *run) reservedBytes() (bytes int64) {
	files, _ := os.ReadDir(layout.Store(r.dir).Reserve()) // none if it was never needed
	for _, f := range files {
		if info, err := f.Info(); err == nil {
			bytes += info.Size()
		}
	}
	return bytes
}

// crowdBesideReserve lets another file take all free space, and reports whether it has. It removes a file that was
// still growing when a checkpoint released a part of the reserve.
func (r *run) crowdBesideReserve() bool {
	reserved := r.reservedBytes()
	r.crowd()
	if r.reservedBytes() < reserved {
		r.clear()
		return false
	}
	return true
}

// maxSegments is the length of a log without messages and work, after retention.
const maxSegments = 4

// shrinkCrowded waits until retention has shortened a log without work, although another file has all free space.
func (r *run) shrinkCrowded() {
	l := r.limits()
	if !r.crowdBesideReserve() {
		return
	}
	before, _ := r.store.Bounds()
	r.lowerMaxBytes()
	_, err := r.store.Retain(r.t.Context())
	isExact := r.config.FileSystem == disktest.Tmpfs // the others free blocks late, and may need a second run
	if low, _ := r.store.Bounds(); isExact && low == before && r.store.Stats().Segments > maxSegments {
		r.must("delete the first segment, which needs no space that was not set aside", err)
	}
	waitfor.State(r.t, "a short log on a full disk", func() (string, bool) {
		r.retain()
		isShort := r.store.Stats().Segments <= maxSegments
		if !isShort { // until a producer tries to append, progress pushes out no message of the topic without groups
			id := workID(look(r, func(m *model) int { return len(m.works) }) + 1)
			r.send([]offer{{ID: id, Queue: queueName{topics[2], 0}}})
		}
		return r.describe(), isShort
	})
	r.clear()
	r.setLimits(l)
}

// isBounded reports whether the limits keep the log from filling the disk.
func (r *run) isBounded() bool {
	l := r.limits()
	return l.DeleteAbove > 0 || l.MaxBytes > 0 && l.MaxBytes <= r.config.diskBytes()/4
}

func (r *run) lowerMaxBytes() {
	l := r.limits()
	l.MaxBytes = r.config.SegmentSize
	r.setLimits(l)
}

// resume waits until retention has made room for a series of appends. If the limits allow a log that fills the disk,
// the operator lowers MaxBytes for that time.
func (r *run) resume(d dice) {
	l, isBounded := r.limits(), r.isBounded()
	if !isBounded {
		r.lowerMaxBytes()
	}
	left := 5
	waitfor.State(r.t, "appends after the drain", func() (string, bool) {
		r.retain()
		for left > 0 && r.send([]offer{r.drawOffer(d, 0)}) {
			left--
		}
		if left > 0 { // deliveries and the appends above are new messages
			r.consumeAll(1)
		}
		return r.describe(), left == 0
	})
	if !isBounded {
		r.setLimits(l)
	}
}
