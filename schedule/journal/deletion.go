package journal

import (
	"hash/crc32"

	"github.com/warmlog/warmlog"
)

// Destination returns the Row.Token of a timer whose message waits for a queue. A deletion then reads only the records
// of the timers that it may concern.
func Destination(topic string, queue int32) int64 {
	return int64(crc32.ChecksumIEEE([]byte(topic)))<<32 | int64(uint32(queue))
}

// Generation returns the physical offset at which a queue was last deleted, or 0.
func (s *State) Generation(topic string, queue int32) int64 {
	return s.generations[warmlog.Deletion{Topic: topic, QueueID: queue}]
}

// Stamp returns a physical offset to store with the state of a queue. The state is deleted once [State.Generation] is
// higher. The generation itself would not do: other nodes can have a tombstone from before the beginning of this log.
func (s *State) Stamp(topic string, queue int32) int64 {
	oldest, _ := s.j.store.Bounds()
	return max(oldest, s.Generation(topic, queue))
}

// dropDeleted drops the tables of deleted queues. That needs no record: the store keeps a tombstone as long as the records
// before it.
func (s *State) dropDeleted() {
	count := s.j.store.Ends().Deletions
	if s.generations != nil && count == s.deletions {
		return
	}
	s.generations, s.deletions = map[warmlog.Deletion]int64{}, count
	for _, d := range s.j.store.Deletions() {
		s.generations[warmlog.Deletion{Topic: d.Topic, QueueID: d.QueueID}] = d.Position
	}
	for k, t := range s.tables {
		if t.stamp < s.Generation(k.Topic, k.QueueID) {
			s.drop(k)
		}
	}
}
