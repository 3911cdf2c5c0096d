package takeover

import (
	"bytes"
	"cmp"
	"hash/maphash"
	"slices"

	"github.com/warmlog/warmlog/message"
)

// Properties of timer messages. Source: MessageConst.
const (
	propDue          = "TIMER_OUT_MS" // the beginning of the slot in which the message is due
	propDequeued     = "TIMER_DEQUEUE_MS"
	propRolls        = "TIMER_ROLL_TIMES"
	propRecall       = "TIMER_DEL_UNIQKEY"
	propDelaySeconds = "TIMER_DELAY_SEC"
	propDelayMillis  = "TIMER_DELAY_MS"
	propDeliverAt    = "TIMER_DELIVER_MS"
)

// maxSlot is the longest slot of RocketMQ's timer wheel, in ms.
const maxSlot = 1000

var seed = maphash.MakeSeed()

// identity is the same for a timer message, its copies and its delivery. Messages without a unique key can share one.
type identity uint64

func identityOf(v *message.View, topic []byte, queue int32) identity {
	type fields struct {
		topic, key string
		queue      int32
		due, born  int64
		body       uint32
	}
	key := string(v.UniqueKey())
	f := fields{string(topic), key, queue, intProperty(v, propDue), v.BornTimestamp(), v.BodyCRC()}
	return identity(maphash.Comparable(seed, f))
}

// waitingIdentity returns the identity of a record that waits for its queue.
func waitingIdentity(v *message.View) identity {
	topic, queue := destinationOf(v)
	return identityOf(v, topic, queue)
}

// recallKey is the same for a timer message and its recall.
type recallKey uint64

func recallKeyOf(topic, key []byte, due int64) recallKey {
	type fields struct {
		topic, key string
		due        int64
	}
	return recallKey(maphash.Comparable(seed, fields{string(topic), string(key), due}))
}

// timer is a waiting message. RocketMQ appends a message with a long delay again every few days, which it calls a roll.
type timer struct {
	first, last int64 // physical offsets of its oldest and its newest record
	rolls       int64
	recall      recallKey
}

// timerSet has the timer messages that wait at some point of the log.
type timerSet struct {
	waiting map[identity][]timer // in the order of the log
	recalls map[recallKey]struct{}
	// Records beyond limit entries in both maps are only counted in dropped.
	entries, limit int
	dropped        int64
}

func newTimerSet(limit int) *timerSet {
	return &timerSet{waiting: map[identity][]timer{}, recalls: map[recallKey]struct{}{}, limit: limit}
}

// add handles a timer message, a roll or a recall.
func (s *timerSet) add(v *message.View) {
	topic, _ := destinationOf(v)
	due := intProperty(v, propDue)
	id := waitingIdentity(v)
	t := timer{first: v.PhysicalOffset(), last: v.PhysicalOffset(), rolls: max(intProperty(v, propRolls), 0)}
	twins := s.waiting[id]
	if i := slices.IndexFunc(twins, func(old timer) bool { return old.rolls < t.rolls }); i >= 0 {
		twins[i].last, twins[i].rolls = t.last, t.rolls
		return
	}
	if s.entries >= s.limit {
		s.dropped++
		return
	}
	s.entries++
	if key := v.Property(propRecall); key != nil {
		if i := bytes.LastIndexByte(key, '+'); i >= 0 { // older versions of RocketMQ name no topic
			topic, key = key[:i], key[i+1:]
		}
		s.recalls[recallKeyOf(topic, key, due)] = struct{}{}
		return
	}
	t.recall = recallKeyOf(topic, v.UniqueKey(), due)
	s.waiting[id] = append(twins, t)
}

// remove removes the oldest message with an identity. It reports whether that was waiting, and not recalled.
func (s *timerSet) remove(id identity) bool {
	twins := s.waiting[id]
	if len(twins) == 0 {
		return false
	}
	s.entries--
	if s.waiting[id] = twins[1:]; len(twins) == 1 {
		delete(s.waiting, id)
	}
	return !s.isRecalled(twins[0])
}

func (s *timerSet) isRecalled(t timer) bool {
	_, is := s.recalls[t.recall]
	return is
}

// list returns the messages that wait and that no import has taken, in the order of their newest records.
func (s *timerSet) list(p importProgress) (all []timer) {
	for _, twins := range s.waiting {
		for _, t := range twins {
			if !s.isRecalled(t) && t.first >= p.complete && t.last >= p.timers {
				all = append(all, t)
			}
		}
	}
	slices.SortFunc(all, func(a, b timer) int { return cmp.Compare(a.last, b.last) })
	return all
}

// dueOf returns the delivery time of a timer message, in ms since 1970. RocketMQ stores the beginning of its slot, and
// delivers at the end, so that no message is early.
func dueOf(v *message.View) int64 {
	slot := intProperty(v, propDue)
	asked := intProperty(v, propDeliverAt)
	if seconds := intProperty(v, propDelaySeconds); seconds >= 0 {
		asked = v.StoreTimestamp() + 1000*seconds
	} else if ms := intProperty(v, propDelayMillis); ms >= 0 {
		asked = v.StoreTimestamp() + ms
	}
	return min(max(asked, slot), slot+maxSlot)
}
