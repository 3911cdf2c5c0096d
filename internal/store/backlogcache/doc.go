// Package backlogcache keeps the unread records of lagging groups side by side, so that such a group catches up at the
// speed of the disk.
//
// The records of all topics alternate in the log. A group that reads one topic of ten must either read ten times its
// bytes, or make a request for each record, and gets about a tenth of a cloud volume in both ways. But the store knows
// long before which groups lag, while their records are still in the page cache. So the cache follows the end of the
// log at a distance, the horizon. From each range that reaches the horizon, it copies the queues in which a group lags
// into a file, sorted by queue. Such a file is a run. BenchmarkLaggingTopic measures the gain.
//
// A reader finds a record by the physical offset in its queue entry. So trims and deletions need no rule here, and a
// reader that finds nothing reads the log. A run serves the groups for which it was written, and readers that name no
// group. A group that reads the whole log would only add the reads of the run to its scan.
//
// # Files
//
//	cache.go     the list of runs, and the events that remove some
//	loop.go      the work in the background
//	horizon.go   how much of the log stays in the page cache
//	groups.go    where the groups are, and which of them was active last
//	plan.go      which queues of a range are copied
//	space.go     how much of the disk the runs may take, and which go first
//	run.go       the format of a run
//	writer.go    writes a run
//	read.go      finds the records of a reader, and reads ahead
//	blocks.go    the parts of runs that are in memory
//	manifest.go  how the runs outlast a clean restart
//
// # Invariants
//
//   - A run has the bytes that the log has at the same physical offsets. Whatever changes or deletes bytes of the log
//     calls [Cache.Forget] before a reader can get an entry of the new bytes.
//   - No byte of a file is used without its checksum. The list of runs has that of each directory, and a directory
//     those of its blocks. So no file needs a sync, and a failure of the cache is never an error of a reader.
//   - Runs are written only from resident pages, and leave none of their own in the page cache.
//   - The bytes written never exceed a quarter of the log that has passed the horizon.
//
// Crash: the list of runs is on disk only while the store is closed, so the next Open deletes all runs.
//
// # Locks
//
// Cache.working → Cache.removing → Cache.mu. blocks.mu is held alone. Only Cache.working is held during a call that
// can wait for the store or the scheduler, so the store may call the cache with any lock of its own.
package backlogcache
