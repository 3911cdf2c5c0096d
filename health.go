package warmlog

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/fsutil"
)

// Names of conditions.
const (
	// DiskWarning: a file system is fuller than Retention.WarnAbove.
	DiskWarning = "disk-warning"
	// DiskCleaning: the log's file system is fuller than Retention.DeleteAbove. The oldest segments are being
	// deleted.
	DiskCleaning = "disk-cleaning"
	// DiskFull: a file system is fuller than Retention.RefuseAbove. Appends are refused.
	DiskFull = "disk-full"
	// NoSpace: the last append found no disk space, or only space that accepted work needs. Later appends are still
	// tried.
	NoSpace = "no-space"
	// KeptUnread: a segment exceeds a limit but has unread messages: see Retention.KeepUnread and DeleteAbove.
	KeptUnread = "kept-unread"
	// KeptJournal: a segment exceeds a limit but has waiting messages or the state of groups: see [JournalTopic].
	KeptJournal = "kept-journal"
	// KeptShared: no segment is deleted for Retention.DeleteAbove, because that frees no space. A backup, a snapshot or
	// another process has the blocks.
	KeptShared = "kept-shared"
	// ProgressUnsaved: leases or acknowledgements of package group have found no disk space, and are in memory only. A
	// crash or fail-over repeats their messages.
	ProgressUnsaved = "progress-unsaved"
	// ResultsTooLarge: a consumer cannot leave the oldest segment of a full disk, because its results, forwarded
	// messages or dead letters have used up the space for that. It stands until space is freed in another way.
	ResultsTooLarge = "results-too-large"
	// ClockDoubtful: no segment expires by age, because the clock may be wrong: see Retention.MaxAge.
	ClockDoubtful = "clock-doubtful"
	// AgesUnknown: nothing expires by age, because the ages of topics may be outdated. Only nodes and brokers set it.
	// It is a warning.
	AgesUnknown = "ages-unknown"
	// SourceAbsent: a node that has messages which this master lacks does not answer. Their readers wait until it is
	// back, or is given up. The cause names it. Only the store of a node sets it.
	SourceAbsent = "source-absent"
	// ArchiveFailed: the archive cannot be written or read. Segments stay, and readers of archived messages wait.
	ArchiveFailed = "archive-failed"
	// KeptUnarchived: a segment exceeds a limit, but the archive lacks it. It is a warning.
	KeptUnarchived = "kept-unarchived"
	// ArchiveIncomplete: an object of the archive is corrupt or missing, or a segment was deleted before its upload.
	// Readers skip those messages. It lasts until the store is closed.
	ArchiveIncomplete = "archive-incomplete"
	// ArchiveForked: another copy of this log has written to the bucket, such as a second master or the original of a
	// backup. The objects that it needs stay until an operator deletes the one that the cause names. It is a warning.
	ArchiveForked = "archive-forked"
	// RetentionFailed: a file system could not be measured, or a file could not be deleted.
	RetentionFailed = "retention-failed"
	// NoCheckpoint: the last checkpoint failed and will be repeated. The next Open has more to read.
	NoCheckpoint = "no-checkpoint"
	// CheckpointBlocked: a checkpoint or a sync of the log has not ended after 30 s, or appends have waited for 10 s
	// because 4 million queue entries are in memory. In the second case Condition.Refuses is set, and appends fail with
	// [ErrBusy] until a checkpoint has written the entries.
	CheckpointBlocked = "checkpoint-blocked"
	// IndexLagging: keys have arrived faster than the index could take them. Searches read the end of the log until
	// checkpoints have added its keys. It is a warning.
	IndexLagging = "index-lagging"
	// IndexBehind: the key index cannot be written. Searches read the log instead.
	IndexBehind = "index-behind"
	// DispatchWaits: new messages do not reach their queues, because the process has no files or mappings
	// left: see [ErrLimit].
	DispatchWaits = "dispatch-waits"
	// DeliveryFailed: a waiting message is due, but cannot be delivered. It is kept, and tried again.
	DeliveryFailed = "delivery-failed"
	// WorkLost: accepted work, such as a waiting message, was given up because its record is corrupt, gone or invalid.
	// The cause has the count, and the places of the first loss and the last. It lasts until the store is closed.
	WorkLost = "work-lost"
	// CorruptRecords: the log has corrupt records, which readers skip. It lasts until they are repaired from a replica,
	// or deleted.
	CorruptRecords = "corrupt-records"
	// DeduplicationShortened: unique keys are forgotten before the end of Deduplication.Window, because their memory is
	// full, the log lacks their messages, or the clock was set back. It is a warning.
	DeduplicationShortened = "deduplication-shortened"
	// AppendBlocked: appends fail because of the files in Condition.Path: the next segment cannot be created, or a
	// queue cannot be read. Later appends are still tried.
	AppendBlocked = "append-blocked"
	// AppendFailed: appends fail until the store is reopened: see [ErrFailed].
	AppendFailed = "append-failed"
	// DispatchFailed: new messages do not reach their queues, and appends fail, until the store is reopened.
	DispatchFailed = "dispatch-failed"
)

// Condition is a reason why the store works with restrictions, or soon may. The latest measurement or attempt
// sets or clears it.
type Condition struct {
	Name    string    // one of the constants above
	Path    string    // the directory concerned; empty: the whole store
	Since   time.Time // by the store's clock; zero: unknown
	Refuses bool      // appends fail while it lasts
	Err     error     // the cause; for a file system with its use and the limit
}

// conditions returns the current conditions.
func (s *Store) conditions() []Condition {
	var all []Condition
	for _, c := range s.health.Conditions() {
		all = append(all, Condition{
			Name: string(c.Name), Path: c.Path, Since: c.Since, Refuses: c.Refuses(), Err: c.Err,
		})
	}
	return all
}

// Health returns nil if the store works without restrictions. Otherwise it returns the reasons: appends fail,
// new messages do not reach their queues or the disk, retention cannot delete, or accepted work is late or lost.
// Warnings are in Stats.Conditions only.
//
// Some restrictions do not affect producers, such as a segment that is kept for a slow consumer. Condition.Refuses is set
// if appends fail.
func (s *Store) Health() error {
	if s.closed.Load() {
		return ErrClosed
	}
	return s.health.Restrictions()
}

// Disk returns the used and total bytes of the log's file system. Space that is reserved for root does not
// count, as in RocketMQ. Both are 0 if the file system reports no size, or more than 1 EiB.
func (s *Store) Disk() (used, all int64, err error) {
	d, err := fsutil.DiskUsage(s.paths.CommitLog())
	return d.Used, d.All, err
}

// Stats are figures of a store. Offsets are physical, in bytes, and ordered:
//
//	Min ≤ Checkpointed ≤ Dispatched ≤ Visible ≤ Written, Durable ≤ Written
type Stats struct {
	Min     int64 // beginning of the log
	Written int64 // end of the log
	Visible int64 // high watermark: consumers see the log up to here
	// Dispatched is the offset up to which queues and index are complete.
	Dispatched int64
	// OnDisk is nil in a read-only store, which cannot know what the writer has synced.
	OnDisk *OnDisk

	Segments int
	// KeptBy is a topic that keeps the oldest segment, and so the whole log, as of the last check of retention. It is
	// [JournalTopic] for waiting work. It is empty unless the store uses [Store.Trim], Retention.TopicMaxAge or
	// Retention.TrimConsumed, and has a full segment. A read-only store does not know it.
	KeptBy string
	Queues int // with a directory or a message
	// OpenFiles is the number of segments and queue files that are mapped.
	OpenFiles     int
	UnlinkedBytes int64 // of deleted segments that readers hold
	// Conditions are the current restrictions and warnings.
	Conditions []Condition
	// Cold has the memory and the work of readers of old messages.
	Cold ColdStats
	// Deduplication is nil unless the store is writable and has Options.Deduplication.
	Deduplication *DeduplicationStats
	// Archive is nil unless the store has Options.Archive, or its log has an archive.
	Archive *ArchiveStats `json:",omitempty"`
}

// OnDisk has the offsets up to which the store is on disk.
type OnDisk struct {
	Durable int64 // the log survives a power cut up to here
	// Checkpointed is the offset from which the next Open reads the log.
	Checkpointed int64
}

// Stats returns the current figures. A read-only store first looks for new records of the writer.
func (s *Store) Stats() Stats {
	if s.readOnly {
		_ = s.dispatch.Refresh(context.Background()) // Replica.Ends reports the error
	}
	window := s.reviewWindow() // first, because it updates a condition
	st := Stats{Conditions: s.conditions(), Segments: len(s.log.Segments()), OpenFiles: s.cache.Open(), UnlinkedBytes: s.log.Unlinked()}
	st.Cold, st.Deduplication, st.Archive = s.coldStats(), window, (*ArchiveStats)(s.archiver.Stats())
	for q := range s.view.Each {
		if isListed(q) {
			st.Queues++
		}
	}
	if !s.readOnly {
		// The higher offsets are read later, so that the order holds.
		st.OnDisk = &OnDisk{Checkpointed: s.checkpoints.Offset()}
		st.Dispatched = s.dispatch.Offset()
		st.Visible, st.OnDisk.Durable = s.log.Max(), s.appender.Durable()
		st.Written, st.KeptBy = s.appender.End(), s.retention.KeptBy()
		st.Min = min(s.log.Min(), st.OnDisk.Checkpointed)
	} else {
		end := s.log.Max()
		st.Dispatched, st.Visible, st.Written = end, end, end
		st.Min = min(s.log.Min(), end)
	}
	return st
}

// Observer counts the work of a store, as package metrics does. Its methods are called concurrently and with locks held:
// they must not block, or call the store.
type Observer interface {
	Dispatched(messages int)                // new messages have reached their queues
	Pulled(*getmessage.Batch)               // Get has succeeded; the batch is valid during the call
	ColdRead(bytes int, took time.Duration) // a pull or its read-ahead has read the log by system call
	Synced(took time.Duration)              // a segment was synced
}

// Observe adds an observer for as long as the store is open. A store without one counts nothing.
func (s *Store) Observe(o Observer) {
	for o != nil {
		if next := s.observers.Load(); s.observers.CompareAndSwap(next, &observer{o, next}) {
			s.dispatch.SetObserver(s.observers.dispatched)
			return
		}
	}
}

// observers is a linked list that is read without a lock.
type observers struct{ atomic.Pointer[observer] }

type observer struct {
	Observer
	next *observer
}

func (list *observers) dispatched(messages int) {
	for o := list.Load(); o != nil; o = o.next {
		o.Dispatched(messages)
	}
}

func (list *observers) coldRead(bytes int, took time.Duration) {
	for o := list.Load(); o != nil; o = o.next {
		o.ColdRead(bytes, took)
	}
}

func (list *observers) synced(took time.Duration) {
	for o := list.Load(); o != nil; o = o.next {
		o.Synced(took)
	}
}
