package schedule

import (
	"bytes"
	"errors"
	"math"
	"sort"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/schedule/journal"
)

// Levels configures RocketMQ's delay levels. The messages of level n wait in queue n − 1 of [message.ScheduleTopic], and are
// delivered in order. Source: ScheduleMessageService.
type Levels struct {
	// Delays are the delays from level 1 on, as in the store's options. Higher levels have the last one.
	Delays []time.Duration
	// Load and Save access the table of delayOffset.json, with the next offset to deliver for each level. It is needed only
	// to exchange the store with a RocketMQ broker. Both may be nil, and must not call the scheduler.
	Load func(level int32) int64
	Save func(level int32, offset int64)
}

// Delay redirects a message whose property DELAY has a level to the queue of that level. The caller then appends it.
// Source: HookUtils.transformDelayLevelMessage.
func (s *Scheduler) Delay(m *message.Message) {
	n := 0
	for _, p := range m.Properties {
		if p.Name == message.PropDelay {
			n, _ = strconv.Atoi(p.Value) // 0 if it is no number
		}
	}
	if n = min(n, len(s.o.Levels.Delays)); n > 0 {
		setProperty(m, message.PropDelay, strconv.Itoa(n))
		redirect(m, message.ScheduleTopic, int32(n-1))
	}
}

// level is the state of a delay level during one term.
type level struct {
	queue   int32
	next    int64 // offset to deliver; -1: unknown
	due     int64 // of that message, if it was read
	idle    atomic.Bool
	unwatch func() bool // cancels the waiter of an idle level
	// After the clock was set back, messages below the offset cappedBelow are due at cappedDue at the latest.
	cappedBelow, cappedDue int64
	generation             int64
}

// key names the table whose only row has the next offset as its Value.
func (l *level) key() journal.Key {
	return journal.Key{Kind: journal.Levels, Topic: message.ScheduleTopic, QueueID: l.queue}
}

func (s *Scheduler) dropLevels() {
	for _, l := range s.levels {
		if l.unwatch != nil {
			l.unwatch()
		}
	}
	s.levels = nil
}

// deliverLevels delivers the messages of all levels. It returns when the next one is due.
func (s *Scheduler) deliverLevels(now int64) (due int64, err error) {
	count := int32(len(s.o.Levels.Delays))
	if term := s.store.Replica().Term(); count > 0 && term != s.term {
		s.dropLevels()
		s.term = term
		for queue := range count {
			s.levels = append(s.levels, &level{queue: queue, next: -1})
		}
		for _, q := range s.store.Queues() { // earlier options may have had more levels
			if q.Topic == message.ScheduleTopic && q.ID >= count && q.ID < math.MaxInt32 {
				s.levels = append(s.levels, &level{queue: q.ID, next: -1})
			}
		}
	}
	due = never
	for _, l := range s.levels {
		before := l.next
		if failed := s.deliverLevel(l, now); failed != nil {
			err = failed
		} else {
			due = min(due, l.due)
		}
		if l.next != before && l.next >= 0 && s.o.Levels.Save != nil {
			s.o.Levels.Save(l.queue+1, l.next)
		}
	}
	return due, err
}

func (s *Scheduler) deliverLevel(l *level, now int64) error {
	delay := s.o.Levels.Delays[min(int(l.queue), len(s.o.Levels.Delays)-1)].Milliseconds()
	if now < l.due && l.due <= now+delay {
		return nil
	}
	low, high, err := s.store.QueueBounds(s.ctx, message.ScheduleTopic, l.queue)
	if err != nil && !errors.Is(err, warmlog.ErrUnknownQueue) {
		return err
	}
	if err := s.resume(l, low, high); err != nil {
		return err
	}
	if l.next = max(l.next, low); l.next >= high {
		if l.due = never; !l.idle.Swap(true) {
			l.unwatch = s.store.Register(&getmessage.Request{Topic: message.ScheduleTopic, QueueID: l.queue, Offset: l.next}, time.Time{}, func(getmessage.Woken) {
				l.idle.Store(false)
				s.trigger()
			})
		}
		return nil
	}
	l.due = now
	end := min(high, l.next+maxRun)
	for v, err := range s.store.Messages(s.ctx, message.ScheduleTopic, l.queue, l.next) {
		if errors.Is(err, warmlog.ErrCorrupt) {
			s.o.Logger.Error("a delayed message is corrupt and is not delivered", "error", err)
			l.next++
			continue
		} else if err != nil {
			return err
		}
		if l.next = v.QueueOffset(); l.next >= end {
			break
		}
		if l.due = v.StoreTimestamp() + delay; l.next < l.cappedBelow {
			l.due = min(l.due, l.cappedDue)
		}
		if latest := s.store.Now().UnixMilli() + delay; l.due > latest {
			l.due, l.cappedDue, l.cappedBelow = latest, latest, high
		}
		if l.due > now {
			break
		}
		if err := s.deliverDelayed(l, v); err != nil {
			return err
		}
		l.next++
	}
	return nil
}

func (s *Scheduler) deliverDelayed(l *level, v *message.View) error {
	m := restore(v, message.PropDelay)
	setProperty(m, journal.PropSource, strconv.FormatInt(v.PhysicalOffset(), 10))
	return s.journal.Do(s.ctx, func(st *journal.State) error {
		if st.Term() != s.term || st.Generation(message.ScheduleTopic, l.queue) > l.generation {
			return errors.New("the role has changed, or the queue of the level was deleted")
		}
		if v.PhysicalOffset() < st.Generation(m.Topic, m.QueueID) {
			m = nil
		}
		return s.deliver(st, m, journal.Change{Key: l.key(), Row: journal.Row{Value: l.next + 1}})
	})
}

// resume finds the next offset of a level if that is unknown. The journal has all deliveries of a scheduler. A RocketMQ
// broker may have delivered more since, and its saved progress can be wrong. So those are searched for by their keys.
func (s *Scheduler) resume(l *level, low, high int64) error {
	var row journal.Row
	var marked bool
	err := s.journal.Do(s.ctx, func(st *journal.State) error {
		if g := st.Generation(message.ScheduleTopic, l.queue); g > l.generation {
			l.generation, l.next, l.cappedBelow = g, -1, 0
		}
		row, marked = st.Table(l.key()).Get(0)
		return nil
	})
	if err != nil || l.next >= 0 {
		return err
	}
	next := min(max(row.Value, low), high)
	waits := func(i int) bool {
		offset := next + int64(i)
		for v, err := range s.store.Messages(s.ctx, message.ScheduleTopic, l.queue, offset) {
			if err == nil {
				if delivered, known := s.findDelivery(v); known {
					return !delivered
				}
			}
			break
		}
		return marked && i == 0 || offset >= s.o.Levels.Load(l.queue+1)
	}
	if s.o.Levels.Load != nil && next < high && !waits(0) {
		next += int64(sort.Search(int(high-next), waits))
	}
	if s.ctx.Err() == nil {
		l.next = next
	}
	return s.ctx.Err()
}

// findDelivery reports whether the topic of a delayed message has it. known is false if the message has no unique key, its
// topic was deleted, or the search fails.
func (s *Scheduler) findDelivery(v *message.View) (delivered, known bool) {
	topic, key := string(v.Property(journal.PropTopic)), string(v.Property(message.PropUniqueKey))
	for _, d := range s.store.Deletions() {
		if d.Topic == topic && v.PhysicalOffset() < d.Position {
			return false, false
		}
	}
	if key == "" {
		return false, false
	}
	found, err := s.store.FindByKey(s.ctx, warmlog.KeyQuery{Topic: topic, Key: key, From: v.StoreTimestamp()})
	if err != nil {
		return false, false
	}
	for _, offset := range found.Offsets {
		r, _, err := s.store.Record(offset, nil)
		if err != nil || offset < v.PhysicalOffset() {
			continue
		}
		// Other messages can have the same key: retries, and those of a producer that sends one message several times.
		same := string(r.Property(journal.PropSource)) == strconv.FormatInt(v.PhysicalOffset(), 10)
		if r.Property(journal.PropSource) == nil && r.Property(journal.PropTopic) != nil { // as RocketMQ delivers it
			same = r.BornTimestamp() == v.BornTimestamp() && r.ReconsumeTimes() == v.ReconsumeTimes() && bytes.Equal(r.Body(), v.Body())
		}
		if same {
			return true, true
		}
	}
	return false, !found.More
}
