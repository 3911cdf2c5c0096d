package work

import "github.com/warmlog/warmlog/internal/files/consumequeue"

// Tally adds up the sizes of the records in a range of a queue. It reads only the entries by which the range differs
// from the previous one, so that a long queue is not read again for each decision. The zero value is ready for use.
type Tally struct {
	from, to int64
	bytes    int64
	// last is the entry before to. It differs after a truncation or deletion.
	last consumequeue.Entry
}

// tallyBatch is the number of entries that are read at once.
const tallyBatch = 4096

// Sum returns the size of the records from a queue offset to the end of a queue, and their number.
func (t *Tally) Sum(q *consumequeue.Queue, from int64) (messages, bytes int64, err error) {
	known, _ := q.Known()
	from = min(max(from, known.Min), known.Max)
	if !t.continues(q, known, from) {
		*t = Tally{from: from, to: from}
	}
	left, _, err := sumSizes(q, t.from, from)
	if err != nil {
		return 0, 0, err
	}
	added, last, err := sumSizes(q, t.to, known.Max)
	if err != nil {
		return 0, 0, err
	}
	if t.to == known.Max {
		last = t.last
	}
	*t = Tally{from: from, to: known.Max, bytes: t.bytes + added - left, last: last}
	return t.to - t.from, t.bytes, nil
}

// continues reports whether the entries of the previous range are still in the queue, and the new one begins in it.
func (t *Tally) continues(q *consumequeue.Queue, known consumequeue.Bounds, from int64) bool {
	if t.from < known.Min || from < t.from || from >= t.to || t.to > known.Max {
		return false
	}
	_, last, err := sumSizes(q, t.to-1, t.to)
	return err == nil && last == t.last
}

// sumSizes returns the size of the records between two queue offsets, and the last entry.
func sumSizes(q *consumequeue.Queue, from, to int64) (bytes int64, last consumequeue.Entry, err error) {
	var entries []byte
	for from < to {
		entries, err = q.Read(from, min(to-from, tallyBatch), entries[:0])
		if err != nil {
			return 0, last, err
		}
		from += max(1, int64(len(entries)/consumequeue.EntrySize)) // a file can lack entries
		for rest := entries; len(rest) >= consumequeue.EntrySize; rest = rest[consumequeue.EntrySize:] {
			last = consumequeue.Decode(rest)
			if last.Real() {
				bytes += int64(last.Size)
			}
		}
	}
	return bytes, last, nil
}
