package replication

import "time"

// began is the origin of clock time. It lies before the time with which a bubble of testing/synctest begins, so that
// clock time is positive there, too. It keeps the monotonic reading.
var began = func() time.Time {
	now := time.Now()
	return now.Add(time.Date(1999, time.January, 1, 0, 0, 0, 0, time.UTC).Sub(now))
}()

// clock returns the time since began in ns, which is not changed with the clock of the machine.
func clock() int64 { return int64(time.Since(began)) }
