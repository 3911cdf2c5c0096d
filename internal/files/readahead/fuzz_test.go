package readahead

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
)

// FuzzReads appends records that end around the edges of sectors, blocks and segments. It truncates the log while reads
// are in flight. Each record must have the bytes of the current file. steps has two bytes for each step: its kind and
// an argument.
//
//fuzz:short 100x
func FuzzReads(f *testing.F) {
	random := rand.NewChaCha8([32]byte{1})
	for i := range uint8(24) {
		steps := make([]byte, 200)
		_, _ = random.Read(steps)
		f.Add(steps, i, i/4)
	}
	f.Fuzz(func(t *testing.T, steps []byte, segment, budget uint8) {
		simulate(t, ssd, int64(budget%8)*mib, func(t *testing.T, s *simulation) {
			s.segmentSize = []int64{5000, blockSize, blockSize + 1, 3*blockSize - 511}[segment%4]
			s.queues = make([]entries, 2)
			readers := append(s.readers("a"), s.readers("b")...)
			for i := 0; i+1 < min(len(steps), 400); i += 2 {
				s.step(steps[i]%16, readers[steps[i]/16%4], int64(steps[i+1]))
			}
		})
	})
}

func (s *simulation) step(kind byte, r *reader, arg int64) {
	queue := int(r.request.Name.QueueID)
	switch kind {
	case 0, 1, 2:
		unit := []int64{512, minScan, blockSize, s.segmentSize}[arg%4]
		toEdge := unit - s.end%s.segmentSize%unit
		s.add(queue, min(max(toEdge+arg/4%3-1, 1), s.segmentSize, maxTrusted))
	case 3, 4:
		for i := range int(arg) {
			s.add(i%2, 1+10*arg)
		}
	case 5:
		s.truncate(s.end * (arg + 256) / 512)
	case 6:
		r.next = s.queues[queue].len() * arg / 256
	case 7:
		time.Sleep(time.Duration(arg*arg) * 60 * time.Microsecond)
	case 8:
		if arg < 32 {
			s.Reset()
		}
	default:
		r.next = min(r.next, s.queues[queue].len())
		for range arg%8 + 1 {
			if r.next < s.queues[queue].len() {
				s.mustPull(r)
			}
		}
	}
}

// truncate replaces the file by a shorter one. It does not inform the cache.
func (s *simulation) truncate(end int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.end = end
	s.file.version++
	for i, q := range s.queues {
		for q.len() > 0 && q.at(q.len()-1).End() > end {
			q = q[:len(q)-consumequeue.EntrySize]
		}
		s.queues[i] = q
	}
}
