package takeover

import (
	"cmp"
	"encoding/json"
	"slices"
	"unique"

	"github.com/warmlog/warmlog/message"
)

// Names in the revive topic. Source: PopAckConstants.
const (
	reviveGroup = "CID_RMQ_SYS_REVIVE_GROUP"
	tagPop      = "ck"
	tagAck      = "ack"
	tagBatchAck = "bAck"
)

// reviveRecord is the body of a pop or an acknowledgement. Source: PopCheckPoint, AckMsg and BatchAckMsg.
type reviveRecord struct {
	Broker  string `json:"bn"` // whose queue was popped; empty in some acknowledgements, and in RocketMQ 4
	Group   string `json:"c"`
	Topic   string `json:"t"`
	Queue   int32  `json:"q"`
	Start   int64  `json:"so"`
	PopTime int64  `json:"pt"`

	Invisible int64   `json:"it"`
	Count     int8    `json:"n"`
	Steps     []int64 `json:"d"`  // from Start to each message; empty: they are consecutive
	AckedBits int32   `json:"bm"` // bit i acknowledges message i

	Acked      int64   `json:"ao"`
	BatchAcked []int64 `json:"aol"`
}

// offsets returns the offsets of the messages of a pop.
func (r *reviveRecord) offsets() (all []int64) {
	for _, step := range r.Steps {
		all = append(all, r.Start+step)
	}
	for i := int64(0); len(r.Steps) == 0 && i < int64(r.Count); i++ {
		all = append(all, r.Start+i)
	}
	return all
}

// popKey identifies a pop. A change of the invisible time is a new pop, with an acknowledgement of the old one.
type popKey struct {
	target      unique.Handle[target]
	start, time int64
}

// openPop is a pop with messages that lack an acknowledgement.
type openPop struct {
	offsets  []int64
	until    int64 // the end of the invisible time, in ms since 1970
	physical int64 // of its oldest record
	queue    int32 // of the revive topic
}

// span is a range of queue offsets, without its end.
type span struct{ from, to int64 }

// popSet has the pops that are open at some point of the log.
type popSet struct {
	tables Tables
	open   map[popKey]openPop
	// Pops beyond limit are only counted in dropped.
	limit   int
	dropped int64

	// unsaved has the ranges that were popped after the time saved, and so may be above the progress.
	unsaved map[target][]span
	saved   int64 // see layout.Takeover.ProgressSaved
	spans   int

	// foreign has the pops of other broker names, and has no such set itself. With enableRemoteEscape, a slave that
	// acts as the master stores its pops and acknowledgements at another broker. They do not concern its queues.
	foreign *popSet
}

func newPopSet(limit int, t Tables, saved int64) *popSet {
	s := &popSet{tables: t, open: map[popKey]openPop{}, limit: limit, unsaved: map[target][]span{}, saved: saved}
	s.foreign = &popSet{open: map[popKey]openPop{}, limit: limit}
	return s
}

// foreignPops returns the number of open pops of other broker names.
func (s *popSet) foreignPops() int64 {
	return int64(len(s.foreign.open)) + s.foreign.dropped
}

// apply handles a record for a queue of the revive topic, and reports whether it is well-formed. isRevived is set if
// RocketMQ has passed the record: it has then moved the open messages of a pop to a retry topic.
func (s *popSet) apply(v *message.View, queue int32, isRevived bool) bool {
	var r reviveRecord
	if json.Unmarshal(v.Body(), &r) != nil {
		return false
	}
	at := target{r.Group, r.Topic, r.Queue}
	if !s.tables.has(at) { // RocketMQ drops it, too
		return true
	}
	if own := s.tables.Broker; own != "" && r.Broker != "" && r.Broker != own {
		s = s.foreign
	}
	key := popKey{unique.Make(at), r.Start, r.PopTime}
	switch string(v.Tags()) {
	case tagPop:
		s.addUnsaved(at, &r)
		s.addPop(key, &r, v, queue, isRevived)
	case tagAck:
		s.acknowledge(key, r.Acked)
	case tagBatchAck:
		s.acknowledge(key, r.BatchAcked...)
	}
	return true
}

func (s *popSet) addPop(key popKey, r *reviveRecord, v *message.View, queue int32, isRevived bool) {
	pop := openPop{until: r.PopTime + r.Invisible, physical: v.PhysicalOffset(), queue: queue}
	old, exists := s.open[key]
	switch {
	case isRevived:
		if old.until == pop.until { // a later one is RocketMQ's next attempt to move a message
			delete(s.open, key)
		}
		return
	case exists && old.until >= pop.until:
		return
	case len(s.open) >= s.limit:
		s.dropped++
		return
	}
	pop.offsets = old.offsets
	for i, offset := range r.offsets() {
		if uint32(r.AckedBits)>>i&1 == 0 && !slices.Contains(old.offsets, offset) {
			pop.offsets = append(pop.offsets, offset)
		}
	}
	if len(pop.offsets) > 0 {
		s.open[key] = pop
	}
}

func (s *popSet) acknowledge(key popKey, offsets ...int64) {
	pop := s.open[key]
	pop.offsets = slices.DeleteFunc(pop.offsets, func(offset int64) bool { return slices.Contains(offsets, offset) })
	if len(pop.offsets) == 0 {
		delete(s.open, key)
	} else {
		s.open[key] = pop
	}
}

// addUnsaved records the range of a pop that the saved progress may lack. An earlier pop proves nothing: an operator
// may have reset the progress since.
func (s *popSet) addUnsaved(at target, r *reviveRecord) {
	offsets := r.offsets()
	if s.saved == 0 || r.PopTime <= s.saved || len(offsets) == 0 || s.spans >= s.limit {
		return
	}
	next := span{r.Start, slices.Max(offsets) + 1}
	spans := s.unsaved[at]
	if n := len(spans); n > 0 && spans[n-1].from <= next.from && next.from <= spans[n-1].to {
		spans[n-1].to = max(spans[n-1].to, next.to)
		return
	}
	s.unsaved[at] = append(spans, next)
	s.spans++
}

// firstUnpopped returns the first offset from an offset on that no unsaved pop covers.
func (s *popSet) firstUnpopped(at target, offset int64) int64 {
	spans := s.unsaved[at]
	slices.SortFunc(spans, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	for _, popped := range spans {
		if popped.from <= offset {
			offset = max(offset, popped.to)
		}
	}
	return offset
}

// oldestTime returns the time of the oldest open pop of a queue of the revive topic.
func (s *popSet) oldestTime(queue int32) (ms int64, ok bool) {
	if s.foreign != nil {
		ms, ok = s.foreign.oldestTime(queue)
	}
	for key, pop := range s.open {
		if pop.queue == queue && (!ok || key.time < ms) {
			ms, ok = key.time, true
		}
	}
	return ms, ok
}
