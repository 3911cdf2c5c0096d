package warmlog

import (
	"errors"

	"github.com/warmlog/warmlog/internal/base/private"
	"github.com/warmlog/warmlog/internal/files/reserve"
	"github.com/warmlog/warmlog/internal/store/trim"
)

// putRaw passes bytes of a master's log to the appender. On a full disk, the trims and results among them may use the
// reserve as they did at the master. So may the records before them, because a slave cannot skip any.
func (s *Store) putRaw(off int64, b []byte) error {
	end := off + int64(len(b))
	err := s.appender.AppendRaw(off, b)
	for errors.Is(err, ErrNoSpace) {
		at := s.appender.End()
		if at < off || at >= end { // the error is not that of bytes that are missing in the log
			return err
		}
		rest := b[at-off:]
		n, frees := trim.Leading(rest)
		if !frees {
			n = max(n, s.work.LeadingWork(rest))
		}
		if n == 0 {
			return err
		}
		access := reserve.Allowance
		if frees {
			access = reserve.All
		}
		if err := private.Of(s.appender).AppendRawWith(access, at, rest[:n]); err != nil || n == len(rest) {
			return err
		}
		err = s.appender.AppendRaw(at+int64(n), rest[n:])
	}
	return err
}
