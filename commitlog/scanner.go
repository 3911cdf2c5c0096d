package commitlog

import (
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/message"
)

// Scanner reads records in physical order with system calls. It is not safe for concurrent use.
//
//	s := log.Scan(from, to, true)
//	defer s.Close()
//	for s.Next() { use(s.View(), s.Pos()) }
//	if err := s.Err(); err != nil { … } // nil: it reached to
type Scanner struct{ inner *commitlog.Scanner }

// Scan returns a scanner from the beginning of a record up to a physical offset, which may lie above the high
// watermark. It always checks the physical offsets in the records and, with verify, their checksums.
func (l *Log) Scan(from, to int64, verify bool) *Scanner {
	return &Scanner{l.inner.Scan(from, to, verify)}
}

// Next finds the next record and reports whether there is one.
func (s *Scanner) Next() bool { return s.inner.Next() }

// View returns the record that Next found. It is valid until the next call.
func (s *Scanner) View() *message.View { return s.inner.View() }

// Pos returns the physical offset of the record that Next found.
func (s *Scanner) Pos() int64 { return s.inner.Pos() }

// Offset returns the physical offset at which the scanner continues: the end of the last record or blank.
func (s *Scanner) Offset() int64 { return s.inner.Offset() }

// Err returns the reason why Next returned false: nil at the end of the range, a *[message.CorruptionError] if no valid
// record follows, or the error of a read.
func (s *Scanner) Err() error { return s.inner.Err() }

// Resync moves the scanner to the next valid record or blank in the same segment, after Next has stopped at corruption.
// If there is none, it returns false and the scanner does not move. If accept is not nil, it skips the records that
// accept rejects, and blanks.
func (s *Scanner) Resync(accept func(*message.View) bool) bool { return s.inner.Resync(accept) }

// Close releases the file of the scanner.
func (s *Scanner) Close() { s.inner.Close() }
