package metrics

import (
	"cmp"
	"slices"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/view"
)

// The store does not count the bytes of a topic, and adding up the entries of its queues would read 20 bytes for each
// message. So the page divides the messages into equal parts, and reads the first entries of each.
const (
	sizeParts      = 8
	entriesPerPart = 256
	readsPerPart   = 4 // a part can span many small queues
)

// size is the size of the records of a topic.
type size struct {
	Bytes       int64
	IsEstimated bool `json:",omitempty"`
}

// queueRange has the messages of a queue between two offsets.
type queueRange struct {
	queue    view.Queue
	from, to int64
}

// measure returns the size of the messages in some ranges, which it sorts. messages is their number.
func measure(ranges []queueRange, messages int64) size {
	slices.SortFunc(ranges, func(a, b queueRange) int { return cmp.Compare(a.queue.ID(), b.queue.ID()) })
	var bytes float64
	var sampled, unknown int64
	for part := range int64(sizeParts) {
		first, end := messages*part/sizeParts, messages*(part+1)/sizeParts
		count, sum := sampleSizes(ranges, first, min(end-first, entriesPerPart))
		if sampled += count; count == 0 { // retention has deleted the entries, or the part is empty
			unknown += end - first
			continue
		}
		bytes += float64(sum) * float64(end-first) / float64(count)
	}
	if unknown > 0 && unknown < messages {
		bytes *= float64(messages) / float64(messages-unknown)
	}
	return size{Bytes: int64(bytes), IsEstimated: sampled < messages}
}

// sampleSizes skips a number of the messages in some ranges, and reads the entries of up to limit further ones. It
// returns how many it has got, and the size of their records.
func sampleSizes(ranges []queueRange, skip, limit int64) (count, bytes int64) {
	reads := 0
	for _, r := range ranges {
		from := r.from + skip
		skip = max(0, from-r.to)
		for ; from < r.to && limit > 0 && reads < readsPerPart; reads++ {
			entries, err := r.queue.Entries(from, min(limit, r.to-from), nil)
			if err != nil { // consumers report it, and the size is marked as an estimate
				return count, bytes
			}
			for encoded := range slices.Chunk(entries, consumequeue.EntrySize) {
				if e := consumequeue.Decode(encoded); e.Real() {
					count, bytes = count+1, bytes+int64(e.Size)
				}
				from, limit = from+1, limit-1
			}
		}
	}
	return count, bytes
}
