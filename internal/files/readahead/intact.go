package readahead

import (
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/message"
)

// IsIntact reports whether rec is exactly the record at a physical offset, is message off of its own queue, and passes
// message.Decode, View.Whole and View.Check. It parses the record less often than these calls together.
func IsIntact(rec []byte, pos int64, queue Name, off int64) bool {
	if len(rec) < framing.MinSize {
		return false
	}
	size, magic := framing.Size(rec)
	hasHeader := int(size) == len(rec) && (magic == framing.MagicV1 || magic == framing.MagicV2)
	v := message.ViewOf(rec)
	return hasHeader && v.PhysicalOffset() == pos && v.QueueID() == queue.QueueID && v.QueueOffset() == off &&
		v.Queued() && v.Check() == nil && v.Whole() && string(v.Topic()) == queue.Topic
}
