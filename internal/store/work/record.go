package work

import (
	"encoding/binary"

	"github.com/warmlog/warmlog/message"
)

// HeaderBytes is the size of the header with which each body in queue 0 of JournalTopic begins. Its first two numbers
// are the keep point, and the queue offset at which a replay begins.
const HeaderBytes = 32

// IsJournalRecord reports whether a journal can have written a record in queue 0 of JournalTopic. RocketMQ lets any
// program append there, and old logs can have such records, too.
func IsJournalRecord(v *message.View) bool {
	body := v.Body()
	if len(body) < HeaderBytes {
		return false
	}
	for name := range v.Properties().All() {
		if string(name) != message.PropCRC {
			return false
		}
	}
	keepPoint := int64(binary.BigEndian.Uint64(body))
	start := int64(binary.BigEndian.Uint64(body[8:]))
	validKeepPoint := keepPoint == Nothing || keepPoint >= 0 && keepPoint <= v.PhysicalOffset()
	return validKeepPoint && start >= 0 && start <= v.QueueOffset()
}
