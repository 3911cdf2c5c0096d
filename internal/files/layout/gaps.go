package layout

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/warmlog/warmlog/internal/files/kinds"
)

// A follower that starts over, or that begins with an empty directory, continues at the oldest segment of another log.
// warmlog/expired then covers all below that segment, although the follower's own retention has not deleted it. The
// file warmlog/gaps lists the parts of which that is true. It has two readers:
//
//   - A snapshot keeps its last copy if that has records in a gap. So a gap stays after the operator has emptied the
//     quarantine.
//   - A start-over moves the segments of the last gap to quarantine, also if the next Open has to complete it.

// Gap is a part of the log that a store lacks although its limits would keep it. The offsets are physical.
type Gap struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
	// KeptTo is the end of the records from From on that the store had, and moves to quarantine; 0: it had none.
	KeptTo int64 `json:"keptTo,omitempty"`
	// Time names those files, in ms since 1970.
	Time int64 `json:"time"`
}

// Keeps reports whether the segment that begins at a physical offset belongs in quarantine.
func (g Gap) Keeps(base int64) bool { return g.From <= base && base < g.KeptTo }

// maxGaps limits the file. A slow follower can start over again and again.
const maxGaps = 64

var errGaps = kinds.New("bad-gaps", "the list of the parts of the log that were skipped cannot be read")

// Gaps returns the path of the file that [RecordGap] writes.
func (s Store) Gaps() string { return s.in("warmlog/gaps") }

// LogQuarantine returns the quarantine for segments that cannot be renamed to [Store.Quarantine], because that is on
// another file system.
func (s Store) LogQuarantine() string { return filepath.Join(s.CommitLog(), LogQuarantineName) }

// LogQuarantineName is the name of [Store.LogQuarantine] among the segments.
const LogQuarantineName = "quarantine"

func gapsFile(s Store) Sealed { return Sealed{Path: s.Gaps(), Name: "gaps", Kind: errGaps} }

// ReadGaps returns the gaps of a store, the oldest first.
func ReadGaps(s Store) (all []Gap, err error) {
	if err := gapsFile(s).Read(&all); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return all, nil
}

// RecordGap adds a gap, which may be empty, before the log begins anew at a physical offset. The new log can begin
// below earlier gaps, which then end there. The file is on disk when RecordGap returns.
func RecordGap(s Store, gap Gap, begin int64) error {
	before, err := ReadGaps(s)
	if errors.Is(err, errGaps) {
		before = []Gap{{To: begin}} // any part may be missing
	} else if err != nil {
		return err
	}
	all := withGap(before, gap, begin)
	if err == nil && slices.Equal(all, before) {
		return nil
	}
	return gapsFile(s).Write(all)
}

// withGap returns the list that RecordGap writes.
func withGap(before []Gap, gap Gap, begin int64) (all []Gap) {
	for _, g := range before {
		g.To, g.KeptTo = min(g.To, begin), 0 // only the next start-over keeps segments
		if g.From < g.To {
			all = append(all, g)
		}
	}
	if gap.From < gap.To {
		all = append(all, gap)
	}
	if len(all) > maxGaps {
		all[1].From, all[1].To = min(all[0].From, all[1].From), max(all[0].To, all[1].To)
		all = all[1:]
	}
	return all
}
