package getmessage

import (
	"fmt"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/pagecache"
)

// Policy is a way to decide whether a consumer should pull from the slave.
type Policy uint8

const (
	// Hybrid suggests the slave if the next pull would read from disk here, unless most of the next megabytes are
	// resident. It queries the kernel only if the residency cache has no answer. It is the default.
	Hybrid Policy = iota
	// Residency suggests the slave whenever the next record is not resident. It queries the kernel in each pull.
	Residency
	// Distance is RocketMQ's rule: it suggests the slave if the distance of the pull from the end of the log
	// exceeds a share of the memory. The other policies use it if the kernel does not report residency.
	Distance
)

var policyNames = [...]string{"hybrid", "residency", "distance"}

// String returns the policy's name.
func (p Policy) String() string {
	if int(p) < len(policyNames) {
		return policyNames[p]
	}
	return "unknown"
}

// ParsePolicy returns the policy with a name.
func ParsePolicy(name string) (Policy, error) {
	if i := slices.Index(policyNames[:], name); i >= 0 {
		return Policy(i), nil
	}
	return 0, fmt.Errorf("unknown policy %q, not one of %q", name, policyNames)
}

// Reason is the reason of a decision.
type Reason uint8

const (
	// NotRead: the queue has no message at the offset. The slave is not suggested.
	NotRead Reason = iota
	// WithinThreshold: the pull was near the end of the log.
	WithinThreshold
	// BeyondThreshold: the pull was farther from the end of the log than the threshold.
	BeyondThreshold
	// NoEntryReached: the pull could not read any queue entry. [Distance] then uses the size of the whole log
	// as the distance, as RocketMQ does.
	NoEntryReached
	// NextInMemory: the next record is resident.
	NextInMemory
	// NextOnDisk: at least one page of the next record is not resident.
	NextOnDisk
	// NothingNext: the queue has no message for the next pull yet.
	NothingNext
	// MostlyInMemory: the next record is not resident, but most of the log after it is, including records for this
	// consumer. The slave is not suggested.
	MostlyInMemory
	// NextExpired: this master has deleted the next record or has it corrupt, and one of its slaves may still have it.
	NextExpired
)

// String returns the reason in a word.
func (r Reason) String() string {
	return [...]string{
		"not-read", "within-threshold", "beyond-threshold", "no-entry-reached",
		"next-in-memory", "next-on-disk", "nothing-next", "mostly-in-memory", "next-expired",
	}[r]
}

// Source is the source of the information whether the next record is resident.
type Source uint8

const (
	NotKnown   Source = iota // only the distance is known
	Written                  // this process wrote it a moment ago
	Remembered               // from an earlier answer of the kernel
	Kernel                   // from an answer of the kernel to this pull
)

// String returns the source in a word.
func (s Source) String() string {
	return [...]string{"not-known", "written", "remembered", "kernel"}[s]
}

// Decision is the decision whether the consumer should pull from the slave, and its reasons.
type Decision struct {
	SuggestSlave bool
	Policy       Policy
	Reason       Reason
	// Diff is the distance in bytes from the last entry that the pull used to the end of the log. Threshold is
	// the distance above which data is assumed to be on disk.
	Diff, Threshold int64

	// From and To are the physical offsets of the record that the next pull reads first. Both are 0 if there is
	// none, and with the policy Distance.
	From, To int64
	Source   Source
	Age      time.Duration // of a Remembered answer
	// Pages and Resident count the pages of that record, if the kernel was asked about it in this pull.
	Pages, Resident int64
	Calls           int // queries of this pull to the kernel about residency
	// Cold reports that the records of the batch were read by system call. They are not slices of the log.
	Cold bool
	// Fetched reports that a slave has supplied the answer, so that this master has not read its disk. From can then be
	// that of the last record of the batch.
	Fetched bool
}

// Why returns the reason as a sentence, with its figures.
func (d *Decision) Why() string {
	switch d.Reason {
	case WithinThreshold:
		return fmt.Sprintf("the pull is %d bytes behind the end of the log, within the threshold of %d", d.Diff, d.Threshold)
	case BeyondThreshold:
		return fmt.Sprintf("the pull is %d bytes behind the end of the log, beyond the threshold of %d", d.Diff, d.Threshold)
	case NoEntryReached:
		return "no queue entry could be read"
	case NextInMemory:
		return fmt.Sprintf("the next record, at %d, is in memory: %s", d.From, d.evidence())
	case NextOnDisk:
		return fmt.Sprintf("the next record, at %d, is not in memory: %s", d.From, d.evidence())
	case MostlyInMemory:
		return fmt.Sprintf("the next record, at %d, is not in memory, but most of the log after it is", d.From)
	case NextExpired:
		return "the next record has expired here or is corrupt, and may be at a slave"
	case NothingNext:
		return "there is no message for the next pull yet"
	}
	return "nothing was read"
}

func (d *Decision) evidence() string {
	switch d.Source {
	case Written:
		return "it was written a moment ago"
	case Remembered:
		return fmt.Sprintf("the kernel reported that %v ago", d.Age)
	}
	return fmt.Sprintf("the kernel reports %d of %d pages as resident", d.Resident, d.Pages)
}

// decide makes the decision of a pull whose offset was within the queue.
//
//	Residency:          suggest = the next record exists, and is not resident
//	Hybrid:             the same, unless that record lies in a small gap of a resident log
//	Distance:           suggest = diff > threshold
//	diff                = end of the log − physical offset of the last entry
//	threshold           = memory × ratio / 100
//
// Source of the rule of Distance: the end of DefaultMessageStore.getMessage.
func (s *scan) decide() {
	d := &s.b.Decision
	*d = Decision{Policy: s.Policy, Diff: s.logMax - s.last, Threshold: s.threshold, Cold: s.mode == cold}
	if s.b.NextOffset < s.first {
		d.SuggestSlave, d.Reason, d.From, d.To = true, NextExpired, s.nextFrom, s.nextTo
		return
	}
	p := pagecache.Unknown
	if s.Policy != Distance {
		if s.findNext(); s.nextTo > 0 {
			d.From, d.To = s.nextFrom, s.nextTo
			p = s.locateNext(d)
		} else {
			d.Reason = NothingNext
		}
	}
	switch {
	case d.Reason == NothingNext:
	case p == pagecache.InMemory:
		d.Reason = NextInMemory
	case p == pagecache.OnDisk && s.Policy == Hybrid && s.inSmallGap():
		d.Reason = MostlyInMemory
	case p == pagecache.OnDisk:
		d.SuggestSlave, d.Reason = true, NextOnDisk
	case d.Diff > d.Threshold:
		d.SuggestSlave, d.Reason = true, BeyondThreshold
	default:
		d.Reason = WithinThreshold
	}
	d.Calls = s.queries
	if !s.used && s.nextTo == 0 {
		d.Reason = NoEntryReached
	}
}

// locateNext returns the residency of the next record, and adds the evidence to the decision.
func (s *scan) locateNext(d *Decision) pagecache.Presence {
	ask := s.Policy == Residency
	if d.From >= s.fresh && !ask {
		d.Source = Written
		return pagecache.InMemory
	}
	mapping, base, end := s.mapping, s.segmentBase, s.segmentEnd
	if mapping == nil || d.From < base || d.From >= end {
		var data []byte
		var err error
		if base, data, mapping, err = s.Log.Map(d.From); err != nil {
			return pagecache.Unknown // the next pull returns the error
		}
		defer mapping.Release()
		end = base + int64(len(data))
	}
	d.To = min(d.To, end)
	if !ask {
		if p, age := mapping.Lookup(d.From-base, d.To-d.From); p != pagecache.Unknown {
			d.Source, d.Age = Remembered, age
			return p
		}
	}
	a := mapping.Query(d.From-base, d.To-d.From)
	s.queries += a.Calls
	if a.Presence != pagecache.Unknown {
		d.Source, d.Pages, d.Resident = Kernel, a.Pages, a.Resident
	}
	return a.Presence
}

// findNextIn finds the record that the next pull reads first. It searches the given entries, with which that
// pull begins, for the first one that the filter does not reject.
func (s *scan) findNextIn(entries []byte) {
	if s.Policy == Distance || s.nextTo > 0 {
		return
	}
	entries = entries[:min(int64(len(entries)/consumequeue.EntrySize), s.maxEntries)*consumequeue.EntrySize]
	for ; len(entries) >= consumequeue.EntrySize; entries = entries[consumequeue.EntrySize:] {
		e := consumequeue.Decode(entries)
		if s.filter != nil && !s.filter.MatchEntry(e.TagCode) {
			continue
		}
		if e.Real() && e.End() <= s.logMax {
			s.nextFrom, s.nextTo = e.Offset, e.End()
		}
		return
	}
}

// findNext finds the same record after the entries that this pull has read.
func (s *scan) findNext() {
	off := s.b.NextOffset
	for end := s.end(off); s.nextTo == 0 && off < end; {
		entries, ref, err := s.q.Slice(off)
		if err != nil || len(entries) < consumequeue.EntrySize {
			return // the next pull returns the error
		}
		s.b.pin = ref
		s.findNextIn(entries[:min(int64(len(entries)), (end-off)*consumequeue.EntrySize)])
		s.b.unpin()
		off += int64(len(entries) / consumequeue.EntrySize)
	}
}
