package getmessage

import (
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/pagecache"
)

const (
	// gapSamples limits the consumer's later records that are examined if the log around its next one is resident.
	gapSamples = 6
	// gapSampleDistance is the least distance between these records. The kernel evicts adjacent pages together, in
	// powers of two.
	gapSampleDistance = 132 << 10
	// maxGapEntries limits the queue entries that are searched for them.
	maxGapEntries = 4096
)

// inSmallGap reports whether the next record, which is not resident, is an exception. The kernel evicts scattered
// pages, and reading one of them costs less than moving the consumer to the slave and back.
func (s *scan) inSmallGap() bool {
	base, data, mapping, err := s.Log.Map(s.nextFrom)
	if err != nil {
		return false
	}
	defer mapping.Release()
	file, ok := mapping.(*mapfile.File)
	if !ok {
		return false
	}
	mostly, asked := file.MostlyResident(s.nextFrom-base, int64(len(data)))
	if asked {
		s.queries++
	}
	return mostly && !s.laterRecordsAbsent()
}

// laterRecordsAbsent reports whether all samples of the consumer's later records are absent. The resident pages of the
// log can all belong to other queues. A queue of large records, or a filter, can leave fewer samples than gapSamples
// for a backlog of many megabytes, so one suffices.
func (s *scan) laterRecordsAbsent() bool {
	defer s.b.unpin()
	var entries []byte
	absent, last := 0, s.nextFrom
	end := min(s.b.MaxOffset, s.b.NextOffset+maxGapEntries)
	for off := s.b.NextOffset; off < end && absent < gapSamples; off++ {
		if len(entries) < consumequeue.EntrySize {
			s.b.unpin()
			more, ref, err := s.q.Slice(off)
			s.b.pin = ref
			if err != nil || len(more) < consumequeue.EntrySize {
				return false
			}
			entries = more
		}
		e := consumequeue.Decode(entries)
		entries = entries[consumequeue.EntrySize:]
		if !e.Real() || e.Offset-last < gapSampleDistance || s.filter != nil && !s.filter.MatchEntry(e.TagCode) {
			continue
		}
		if !s.pageAbsent(e.Offset + int64(e.Size)/2) { // its ends share their pages with other records
			return false
		}
		last = e.Offset
		absent++
	}
	return absent > 0
}

// pageAbsent reports whether the page of a physical offset is known to be absent.
func (s *scan) pageAbsent(off int64) bool {
	base, _, mapping, err := s.Log.Map(off)
	if err != nil {
		return false
	}
	defer mapping.Release()
	if p, _ := mapping.Lookup(off-base, 1); p != pagecache.Unknown {
		return p == pagecache.OnDisk
	}
	a := mapping.Query(off-base, 1)
	s.queries += a.Calls
	return a.Resident < a.Pages // Presence is OnDisk for all pages near a drop-behind read
}
