package oncetest

import (
	"slices"
	"strings"
	"testing"
)

// script writes a history by hand. Its appends have one message for queue 0, unless they say otherwise.
type script struct {
	History
	term, lastID int
}

func place(offset int64) Place { return Place{Offset: offset, Physical: 100 * offset, Size: 100} }

func (s *script) begin(log ...Record) {
	s.term++
	s.Add(Event{Found: &Found{s.term, log}})
}

// call begins an append with a message for each key.
func (s *script) call(expected *int64, keys ...string) Call {
	s.lastID++
	c := Call{ID: s.lastID, Term: s.term, Topic: "t", Expected: expected}
	for _, key := range keys {
		c.Messages = append(c.Messages, Message{Key: key})
	}
	s.Add(Event{Call: &c})
	return c
}

// at returns the record of the first message of a call.
func at(c Call, offset int64) Record {
	return Record{ID: c.ID, Topic: c.Topic, Key: c.Messages[0].Key, Place: place(offset)}
}

func (s *script) stored(c Call, outcome Outcome, offset int64) Record {
	s.Add(Event{Answer: &Answer{ID: c.ID, Outcome: outcome, Places: []Placed{{Place: place(offset)}}}})
	return at(c, offset)
}

func (s *script) put(key string, offset int64) Record {
	return s.stored(s.call(nil, key), Acknowledged, offset)
}

func (s *script) duplicate(c Call, outcome Outcome, of Place) {
	s.Add(Event{Answer: &Answer{ID: c.ID, Outcome: outcome, Places: []Placed{{of, true}}}})
}

func (s *script) conflict(expected, end int64, key string) {
	s.Add(Event{Answer: &Answer{ID: s.call(&expected, key).ID, Outcome: Conflict, End: end}})
}

// keyed begins an append of n messages with a batch key.
func (s *script) keyed(expected *int64, key string, n int) Call {
	s.lastID++
	c := Call{ID: s.lastID, Term: s.term, Topic: "t", Messages: make([]Message, n), Expected: expected}
	c.IsBatchKey, c.Messages[0].Key = true, key
	s.Add(Event{Call: &c})
	return c
}

// acknowledge answers a call with the places at some offsets, and returns its records.
func (s *script) acknowledge(c Call, isDuplicate bool, offsets ...int64) []Record {
	a := Answer{ID: c.ID, Outcome: Acknowledged}
	for _, offset := range offsets {
		a.Places = append(a.Places, Placed{place(offset), isDuplicate})
	}
	s.Add(Event{Answer: &a})
	return s.byID[c.ID].stored()
}

// verdict is a script that returns its final log, and a part of the error that it must get.
type verdict struct {
	name, want string
	run        func(s *script) []Record
}

func checkVerdicts(t *testing.T, all []verdict) {
	for _, v := range all {
		t.Run(v.name, func(t *testing.T) {
			var s script
			s.begin()
			err := s.Check(v.run(&s))
			if (err == nil) != (v.want == "") || err != nil && !strings.Contains(err.Error(), v.want) {
				t.Errorf("got %v, want %q", err, v.want)
			}
		})
	}
}

func TestHistoriesThatFaultsExplainAreAccepted(t *testing.T) {
	checkVerdicts(t, []verdict{
		{"a retry is a duplicate, and no conflict", "", func(s *script) []Record {
			a := s.stored(s.call(new(int64(0)), "a"), Unconfirmed, 0)
			s.duplicate(s.call(new(int64(0)), "a"), Acknowledged, a.Place)
			return []Record{a}
		}},
		{"a batch key returns the earlier batch", "", func(s *script) []Record {
			log := s.acknowledge(s.keyed(nil, "a", 2), false, 0, 1)
			s.acknowledge(s.keyed(nil, "a", 1), true, 0, 1)
			s.begin(log...)
			s.acknowledge(s.keyed(new(int64(0)), "a", 2), true, 0, 1)
			s.Add(Event{Answer: &Answer{ID: s.keyed(new(int64(0)), "a", 3).ID, Outcome: Conflict, End: 2, Key: "a"}})
			return log
		}},
		{"concurrent appends take any order", "", func(s *script) []Record {
			first, second := s.call(nil, "a"), s.call(nil, "b")
			a := s.stored(first, Acknowledged, 1)
			return []Record{s.stored(second, Acknowledged, 0), a}
		}},
		{"an append without an answer is kept", "", func(s *script) []Record {
			a := at(s.call(nil, "a"), 0)
			s.begin(a)
			s.duplicate(s.call(nil, "a"), Acknowledged, a.Place)
			return []Record{a}
		}},
		{"an append without an answer never happens", "", func(s *script) []Record {
			s.call(nil, "a")
			return []Record{s.put("a", 0)}
		}},
		{"a lost append has caused a conflict and a duplicate", "", func(s *script) []Record {
			s.call(nil, "a")
			s.conflict(0, 1, "b")
			s.duplicate(s.call(nil, "a"), Unconfirmed, place(0))
			s.begin()
			return []Record{s.stored(s.call(new(int64(0)), "a"), Acknowledged, 0)}
		}},
		{"a replaced master reports its old end", "", func(s *script) []Record {
			s.begin()
			a := s.put("a", 0)
			s.term--
			s.conflict(1, 0, "b")
			return []Record{a}
		}},
		{"a power cut loses a Written append", "", func(s *script) []Record {
			s.OnlyFlushed = true
			s.put("a", 0)
			return nil
		}},
	})
}

func TestWrongAnswersAreRejected(t *testing.T) {
	const illegal = "not linearizable"
	checkVerdicts(t, []verdict{
		{"double store", "stored twice", func(s *script) []Record { return []Record{s.put("a", 0), s.put("a", 1)} }},
		{"double store that a fault hides", illegal, func(s *script) []Record {
			a := s.put("a", 0)
			s.begin(a)
			s.stored(s.call(nil, "a"), Unconfirmed, 1)
			return []Record{a}
		}},
		{"two winners of one end", illegal, func(s *script) []Record {
			first, second := s.call(new(int64(0)), ""), s.call(new(int64(0)), "")
			return []Record{s.stored(first, Acknowledged, 0), s.stored(second, Acknowledged, 1)}
		}},
		{"a second winner without an answer", illegal, func(s *script) []Record {
			first, second := s.call(new(int64(0)), ""), s.call(new(int64(0)), "")
			return []Record{s.stored(first, Acknowledged, 0), at(second, 1)}
		}},
		{"wrong place", "are not the records", func(s *script) []Record {
			c := s.call(nil, "a")
			s.stored(c, Acknowledged, 1)
			return []Record{at(c, 0)}
		}},
		{"wrong place of a duplicate", illegal, func(s *script) []Record {
			log := []Record{s.put("a", 0), s.put("b", 1)}
			s.duplicate(s.call(nil, "a"), Unconfirmed, place(1))
			return log
		}},
		{"places against the order in time", illegal, func(s *script) []Record {
			a := s.put("a", 1)
			return []Record{s.put("b", 0), a}
		}},
		{"false duplicate of a lost record", illegal, func(s *script) []Record {
			a := s.stored(s.call(nil, "a"), Unconfirmed, 0)
			s.begin()
			s.duplicate(s.call(nil, "a"), Unconfirmed, a.Place)
			return nil
		}},
		{"false duplicate of a later append", illegal, func(s *script) []Record {
			s.duplicate(s.call(nil, "a"), Acknowledged, place(0))
			return []Record{s.put("a", 0)}
		}},
		{"a part of the earlier batch", illegal, func(s *script) []Record {
			log := s.acknowledge(s.keyed(nil, "a", 2), false, 0, 1)
			s.acknowledge(s.keyed(nil, "a", 2), true, 0)
			return log
		}},
		{"duplicate beside its expected end", illegal, func(s *script) []Record {
			a := s.put("a", 0)
			s.duplicate(s.call(new(int64(1)), "a"), Acknowledged, a.Place)
			return []Record{a}
		}},
		{"conflict that hides a taken key", illegal, func(s *script) []Record {
			a := s.put("a", 0)
			s.conflict(1, 1, "a")
			return []Record{a}
		}},
		{"false conflict", illegal, func(s *script) []Record {
			s.conflict(0, 1, "")
			return nil
		}},
		{"conflict with a wrong end", illegal, func(s *script) []Record {
			log := []Record{s.put("a", 0), s.put("b", 1)}
			s.conflict(0, 1, "")
			return log
		}},
		{"conflict instead of a duplicate", illegal, func(s *script) []Record {
			a := s.put("a", 0)
			s.conflict(0, 1, "a")
			return []Record{a}
		}},
		{"conflict with a record of an earlier term that is lost", illegal, func(s *script) []Record {
			s.call(nil, "a")
			s.begin()
			s.conflict(0, 1, "")
			return nil
		}},
	})
}

func TestWrongLogsAreRejected(t *testing.T) {
	checkVerdicts(t, []verdict{
		{"lost acknowledged message", "not at its confirmed place", func(s *script) []Record {
			s.put("a", 0)
			s.begin()
			return []Record{s.put("a", 0)}
		}},
		{"lost original of an acknowledged duplicate", "not at its confirmed place", func(s *script) []Record {
			s.duplicate(s.call(nil, "a"), Acknowledged, s.stored(s.call(nil, "a"), Unconfirmed, 0).Place)
			return nil
		}},
		{"lost message of a reader", "a reader has got", func(s *script) []Record {
			s.Add(Event{Read: new(s.stored(s.call(nil, "a"), Unconfirmed, 0))})
			return nil
		}},
		{"half a batch", "not linearizable", func(s *script) []Record {
			return []Record{at(s.call(nil, "a", "b"), 0)}
		}},
		{"record of a refused append", "are not the records", func(s *script) []Record {
			c := s.call(nil, "a")
			s.Add(Event{Answer: &Answer{ID: c.ID, Outcome: Refused}})
			return []Record{at(c, 0)}
		}},
		{"record of no append", "of no append", func(*script) []Record { return []Record{{ID: 7}} }},
		{"gap", "does not continue its queue", func(s *script) []Record { return []Record{s.put("a", 1)} }},
		{"lost record that returns", "that term 2 has found", func(s *script) []Record {
			log := []Record{at(s.call(nil, "a"), 0)}
			s.begin()
			return slices.Concat(log, []Record{s.put("b", 1)})
		}},
	})
}
