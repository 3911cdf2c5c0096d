package warmlog

import (
	"context"
	"encoding/binary"
	"errors"
	"iter"
	"math"
	"os"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/age"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/retention"
	"github.com/warmlog/warmlog/internal/store/work"
)

// Retention selects the messages to delete. All topics share one log, which is deleted by whole segments, the oldest
// first. Queue and index files follow the log. The zero value sets no limit and refuses no message.
//
// Once a store has deleted a topic or queue, or has used [Store.Trim], TrimConsumed, a limit of a topic or a table of
// package kv, it also deletes the oldest segment when no queue has a message in it any more. If that is the segment
// which is being written, it goes only if the disk is full, or has less free space than the segment takes. See
// docs/retention.md#getting-the-disk-back for the other reasons why such a segment can stay. No deletion takes the
// present value of a key, because the master copies that first.
//
// The store logs "unread messages deleted" whenever a limit removes messages that a known group has not read, and
// reports them to [Events]. It does not report a trim of your own, or a segment that the archive or a source still has.
//
// A node saves the offsets of its groups before it removes messages, so you need not flush them. Otherwise a crash
// could set a group back to messages that are gone, and the group would report them as lost although it has consumed
// them. While the offsets cannot be saved, no segment expires by age. The false report remains possible if the disk is
// too full for the offsets, or if MaxBytes or DeleteAbove delete the segment, because these limits do not wait. They do
// not wait for slaves either, and log "segment deleted before" then. If that warning names the slaves, let them catch
// up before you promote one. See docs/retention.md#what-a-deletion-waits-for.
//
// A Store that opens the directory of a node cannot save the node's files. Before it deletes a segment, it moves the
// newest 16 MiB of commits, and as much of changes of topics, to warmlog/carried.*, where the node finds them.
//
// The three limits of disk use need a file system that reports its size. They do not apply on one that reports none or
// more than 1 EiB, such as a tmpfs without a limit and some FUSE file systems. A write that finds no space still fails
// with [ErrNoSpace] there. A volume that is filled beyond its quota counts as full.
type Retention struct {
	// MaxAge deletes a segment once its last record is older, by Options.Clock. 0: no limit. Single records
	// with an implausible store time are ignored.
	//
	// A master rolls the current segment once its first record is older than half of MaxAge. So a message stays for
	// MaxAge to 1.5 times MaxAge, also in a quiet store. Physical offsets skip the unused rest of the segment. It
	// takes no disk space, except at a slave that is a RocketMQ broker. A store with the file warmlog/replication
	// rolls only while it leads.
	//
	// A wrong clock must not delete the log. No segment expires by age while the clock is on trial: see
	// [ClockDoubtful]. A trial begins when the clock is set forward by more than an hour, or when it follows more than
	// a year without records. It ends after a day of running time, summed over restarts, or when the clock is set
	// back. The other limits always apply. A clock that is ahead by less than a year at Open is trusted, because the
	// store may have been closed for so long. An Options.Clock has no trial: no segment expires by age while it and
	// the newest record are more than a year apart.
	//
	// The age of a record with a store time in the future counts from the check that first sees it at the latest, until
	// the clock reaches that time. A record from a clock that was behind is not older than the records before it.
	//
	// Two rare cases are not covered. If only the last record of a segment has a time in the future, the store takes
	// that time for corrupt, and the record expires with the others. If the clock is set back several times between two
	// checks and the process is then killed, the store remembers only the last of these steps.
	MaxAge time.Duration
	// MaxBytes deletes the oldest segments of a larger log. 0: no limit. The log keeps MaxBytes and up to one segment
	// more. Without Options.SegmentSize, a new store gets segments of a quarter of MaxBytes (64 KiB to 1 GiB), which
	// also limits the size of a message. Segments that are larger than both MaxBytes and 16 MiB are refused.
	// Below 6 MB, or on a disk of less than 2 GiB, such a store also gets queue files and index files in proportion to
	// MaxBytes, unless Options.QueueFileSize is set.
	//
	// The copies of waiting messages do not count: see package schedule.
	//
	// Consumers write records of progress to the log: receipts, acknowledgements, durable commits and trims. For small
	// messages, those of one group can take four times as much space as the messages. They could then push the group's
	// own backlog out of the log, so they do not count while the oldest segment has unread messages. With them the log
	// can reach 20 times MaxBytes. While producers append, they take at most half of the disk space that MaxBytes
	// leaves free below RefuseAbove. For example, with a MaxBytes of 100 GiB and 120 GiB below RefuseAbove, the log
	// grows to about 110 GiB. Without producers it can fill the disk. Once a message is refused for lack of space, or a
	// slave has no space to copy the log, that store returns to MaxBytes at once.
	//
	// For this rule, a topic without groups has no unread messages, unless you consume it with [Store.Trim] and the log
	// still has such a trim. Its messages then count as unread while no producer appends. So do those of any topic
	// while the groups of a node are unknown, as during its start, and those in segments from before an upgrade to
	// this rule. All messages count as unread while the store may have work queues and no scheduler is open. A slave
	// applies the same rules to its own log.
	MaxBytes int64
	// WarnAbove sets the condition [DiskWarning] while a file system of the store is fuller than this percentage. 0:
	// never.
	//
	// The conditions of WarnAbove, DeleteAbove and RefuseAbove end two percentage points below the limit, so that they
	// do not change with each message. For a limit below 20 the distance is one point, and below 10 there is none.
	WarnAbove int
	// DeleteAbove deletes the oldest segments, whatever their age, while the log's file system is fuller than
	// this percentage. 0: never. If queues or index are on another disk, that one does not count, because
	// deleting segments may not free it.
	//
	// Once the limit is exceeded, segments are deleted until [DiskCleaning] ends, or until that frees no space because
	// a backup, a snapshot or an open file shares their blocks: see [KeptShared]. The store sees hard links in advance,
	// and deletes nothing if the older half of the log has them. It notices the other causes only after it has deleted
	// 1 % of the disk, and at least one segment, in vain. It then tries single segments, with growing pauses.
	//
	// If only receipts, acknowledgements, commits and trims exceed the limit, segments with unread messages stay until
	// a producer appends or is refused: see [KeptUnread].
	DeleteAbove int
	// RefuseAbove refuses appends with [ErrNoSpace] while a file system of the store is fuller than this
	// percentage. 0: never.
	RefuseAbove int
	// KeepUnread keeps segments with messages that a consumer group of Readers has not read, unless they
	// exceed MaxAge. A full disk then refuses appends. By default they are deleted, and reported by
	// Events.Expiring, Events.Expired and the log.
	//
	// The groups of package group count, too, in the topics where Readers does not name them. While their scheduler is
	// not open, only MaxAge deletes segments.
	KeepUnread bool
	// Readers returns the consumer groups of a queue, with the offset of the next message that each reads, or
	// nil. With package progress, return maps.All(consumers.Groups(topic, queueID)).
	//
	// It is called before messages are removed. Unless retention is paused, it is also called as the log grows, to find
	// the groups that lag: see Options.BacklogCacheBytes. It is never called concurrently.
	//
	// A group of one queue counts for all queues of the topic: where it is not returned, it has read nothing. Return
	// math.MaxInt64 for a queue that the group will never read.
	//
	// The section Callbacks of the package comment says which methods of the store the function may call.
	Readers func(topic string, queueID int32) iter.Seq2[string, int64]
	// Interval is the time between checks of the ages, MaxBytes and TrimConsumed. 0: 10 s. File systems are measured
	// every second or more often. A check comes early if a new segment begins after the log has grown by a quarter of
	// the free space, and each second while producers are refused for lack of space. With replication, a growth of one
	// segment suffices, because a slave may have a smaller disk. No check comes early for these reasons if Interval is
	// longer than its default.
	Interval time.Duration
	// TopicMaxAge replaces MaxAge for the topics that it names, by a shorter or a longer one. An entry of 0 keeps its
	// topic for ever. The store copies the map.
	//
	// At each check, the master trims the messages that have exceeded the age of their topic: see [Store.Trim]. A
	// longer age later does not bring them back. Wrong clocks and store times count as for MaxAge. On a
	// full disk, a segment whose messages have all expired is deleted without a trim. Events.UnreadExpired reports the
	// trimmed messages that a group has not read. A master that refuses appends for lack of slaves trims when they are
	// back.
	//
	// One message of a long-lived topic keeps its segment, and so all later ones, on disk. The other topics still
	// expire, at the MaxAge of a slave if that keeps their history, but free no space. Stats.KeptBy names the
	// long-lived topic. MaxBytes and DeleteAbove delete it nevertheless. Each node deletes segments by its own limits,
	// so give slaves the same map. A slave that does not know of a long-lived topic deletes its messages at MaxAge.
	// With an archive, such a topic keeps no segment beyond MaxAge: see Archive.FreeSegments.
	TopicMaxAge map[string]time.Duration
	// TrimConsumed names the topics whose messages go once all groups have consumed them. At each check, the master
	// trims each of their queues up to its slowest group: see [Store.Trim]. The other limits still apply. The store
	// copies the slice.
	//
	// The groups are those of Readers, those with offsets at a node, and those of package group, which keep their
	// oldest unacknowledged message. All of them count, also if they have the same name. A group of one queue counts
	// for all queues of the topic. A queue that no group reads keeps its messages. A later group begins at the first
	// message that is left, so let all groups begin before the others consume.
	//
	// The master trims nothing while it cannot know how far the groups are. That holds for a queue in which a group is
	// beyond the end. It holds for all queues while the store may have work queues and no scheduler is open, and while
	// a node that starts still waits for the offsets of the other nodes. Trimming goes on when the disk is full, so
	// consumers alone can make room for producers. A check writes nothing for a topic in which no group has moved.
	//
	// A group counts from its first call on: Consume, Pull, Commit or Reset at a node, group.Open, or the heartbeat of
	// a consumer at a broker. Until it has committed or taken a message, it keeps all messages. A check that is under
	// way respects such a group, and also one that has just gone back to an earlier offset.
	//
	// So a single pull under a new group's name stops the trims until you delete that group. The master logs "group
	// holds back trims and has never committed" with its name, once an hour. The store does not save whether a group
	// has committed. So if it first finds a group beyond the first messages, or beyond offset 0 after a restart, it
	// waits for an hour, and then names the group unless that has moved.
	//
	// A crash or a fail-over must not forget either change. So in these topics, the call that gives a group its first
	// offset or a lower one waits until that is as safe as a Flushed append. At a slave it waits for the master, so
	// give all nodes the same topics. After 3 s, on a full disk, or without slaves, the call succeeds all the same. A
	// work queue that you open at a slave is stored only when it takes its first message.
	//
	// A crash or a fail-over never moves a group of a node or of package group back to trimmed messages. For the groups
	// of Readers that is your task: return only offsets that you have saved, and reset them when you delete their
	// topic. A check that is under way does not notice that Readers adds a group, or moves one back.
	TrimConsumed []string
}

// RocketMQRetention returns the defaults of a RocketMQ broker: 72 hours, deletion at any age above 85 % of
// the disk, and no messages above 90 %. Unlike RocketMQ it uses store times instead of the modification times
// of files, and deletes at any hour.
func RocketMQRetention() Retention {
	return Retention{MaxAge: 72 * time.Hour, WarnAbove: 75, DeleteAbove: 85, RefuseAbove: 90}
}

// Retention returns the limits that apply. It omits those of the topics in the catalogue of a node.
func (s *Store) Retention() Retention {
	r := s.options.Retention
	if !s.readOnly {
		r = Retention(s.retention.Shown())
	}
	return r.clone()
}

func (r Retention) clone() Retention { return Retention(retention.Limits(r).Clone()) }

// SetRetention replaces Options.Retention until the store is closed. A nil Readers keeps the present one. Once it has
// returned, the former limits delete nothing. The new ones are applied in the background, or by [Store.Retain].
func (s *Store) SetRetention(r Retention) error {
	if err := s.enterAlone(); err != nil {
		return err
	}
	defer s.leaveAlone()
	return s.retention.SetLimits(retention.Limits(r))
}

// ResumeRetention ends Options.PauseRetention. It has no effect if retention is not paused.
func (s *Store) ResumeRetention() {
	if !s.readOnly {
		s.isResumed.Store(true)
		s.retention.Resume()
	}
}

// IsPausedByUser implements [parts.Appends].
func (s inner) IsPausedByUser() bool {
	return s.options.PauseRetention && !parts.SetupOf(&s.options).PausesForStart && !s.isResumed.Load()
}

// Unread is the number of messages of a queue that are deleted before a consumer group has read them.
type Unread struct {
	Group    string
	Topic    string
	QueueID  int32
	Messages int64
}

// Expired describes the deletion of a segment.
//
// Unless Events.UnreadExpired is set, Events.Expired also gets the reports of [ExpiredMessages]. Those have only Why
// and Unread, so an empty File tells that no segment was deleted.
type Expired struct {
	File   string
	From   int64 // physical offset of its first byte
	Bytes  int64
	Why    string // the limit that it exceeds, or that no message is left in it
	Unread []Unread
}

// ExpiredMessages describes unread messages that exceed their age, or a limit of their topic, while their segments
// stay.
type ExpiredMessages struct {
	Why    string // the limit that they exceed
	Unread []Unread
}

// Retain applies the limits of [Retention] now, as the store does in the background, and returns the deleted
// segments.
//
// Close does not wait for Retain, but no file is deleted after Close has returned. Retain then fails with
// [ErrClosed].
func (s *Store) Retain(ctx context.Context) ([]Expired, error) {
	switch {
	case s.readOnly:
		return nil, ErrReadOnly
	case s.closed.Load():
		return nil, ErrClosed
	}
	if err := s.retention.Dispatch(); err != nil {
		return nil, err
	}
	deleted, err := s.retention.Run(ctx)
	var all []Expired
	for _, e := range deleted {
		all = append(all, publicExpired(e))
	}
	return all, err
}

func publicExpired(e retention.Expired) Expired {
	public := Expired{File: e.File, From: e.From, Bytes: e.Bytes, Why: e.Why}
	for _, u := range e.Unread {
		public.Unread = append(public.Unread, Unread(u))
	}
	return public
}

func publicMessages(e retention.Expired) ExpiredMessages {
	return ExpiredMessages{Why: e.Why, Unread: publicExpired(e).Unread}
}

// unreadExpired returns the callback for unread messages whose segments stay, or nil. A program that watches only
// Expired must still learn of each loss.
func (e Events) unreadExpired() func(ExpiredMessages) {
	if e.UnreadExpired != nil || e.Expired == nil {
		return e.UnreadExpired
	}
	return func(m ExpiredMessages) { e.Expired(Expired{Why: m.Why, Unread: m.Unread}) }
}

// retentionEvent adapts a callback of Events, which may be nil.
func retentionEvent[E Expired | ExpiredMessages](event func(E), public func(retention.Expired) E) retention.Event {
	if event == nil {
		return nil
	}
	return func(e retention.Expired) { event(public(e)) }
}

// openTimeline creates the timeline of the log, and has the appender tell it of a clock that is set back.
func (s *Store) openTimeline() {
	o := &s.options
	s.timeline = age.Open(age.Options{
		Paths: s.paths, Log: s.log, Logger: o.Logger, End: s.appender.End, LastFall: s.dispatch.TimeFall,
		Clock: o.Clock, Elapsed: o.elapsed, KeyWindow: o.Deduplication.Window,
	})
	s.appender.TimeFell = s.timeline.NoteAppendedFall
}

// openRetention creates the manager of retention. It fails if the segments are too large for the limits.
func (s *Store) openRetention() error {
	s.openLedger()
	s.openTimeline()
	o := &s.options
	var err error
	s.retention, err = retention.New(retention.Options{
		Paths: s.paths, Log: s.log, Appender: s.appender, Dispatcher: s.dispatch, Checkpoints: s.checkpoints,
		Health: s.health, Work: s.work, Tables: s.tables, Reserve: s.reserve, Host: retentionHost{s}, Logger: o.Logger,
		Queues: s.view.Recorded(), Trims: s.trims, States: s.states, Archive: s.archiver,
		Timeline: s.timeline, Records: s.bulkRecords(), Trimmer: retentionHost{s},
		Progress: s.groups, NodeGroups: parts.SetupOf(o).NodeGroups, KeyWindow: o.Deduplication.Window,
		Paused: o.PauseRetention, NewSegmentSize: s.newSegmentSize(), Closing: s.run.Done(),
		AllNodeGroups:  parts.SetupOf(o).AllNodeGroups,
		Deleted:        s.backlog.Forget,
		HasCrashed:     s.recovered.Plan.Unclean,
		Inherited:      s.state.Last().Inherited,
		Expiring:       retentionEvent(o.Events.Expiring, publicExpired),
		Expired:        retentionEvent(o.Events.Expired, publicExpired),
		UnreadExpiring: retentionEvent(o.Events.UnreadExpiring, publicMessages),
		UnreadExpired:  retentionEvent(o.Events.unreadExpired(), publicMessages),
	}, retention.Limits(o.Retention))
	if err == nil {
		s.appender.Entered = s.retention.NoteGrowth
	}
	return err
}

// retentionHost implements [retention.Host].
type retentionHost struct{ s *Store }

func (h retentionHost) WhileOpen(f func() error) error { return h.s.whileOpen(f) }
func (h retentionHost) IsMaster() bool                 { return h.s.Role() == getmessage.Master }
func (h retentionHost) HasReplicas() bool              { return h.s.replicas.Load() != nil }

// MayRoll refuses a blank outside of the store's own epoch, where its log would diverge from the others.
func (h retentionHost) MayRoll() bool {
	if !h.IsMaster() {
		return false
	}
	if r := h.s.replicas.Load(); r != nil {
		return r.admit() == nil
	}
	_, err := os.Stat(h.s.paths.Replication()) // if it exists, replication has not started yet, or has ended
	return os.IsNotExist(err)
}

// maxKeepPointSearch is the number of records at the end of the journal in which its keep point is searched.
const maxKeepPointSearch = 64

// JournalKeepPoint returns the keep point in the newest valid record of [JournalTopic] below a physical offset, or
// math.MaxInt64 if there is none. A corrupt record after it may have lowered the keep point to its own place, so that
// place counts as well.
func (h retentionHost) JournalKeepPoint(ctx context.Context, logEnd int64) (keepPoint int64, exists bool, err error) {
	low, end, err := h.s.QueueBounds(ctx, JournalTopic, 0)
	if errors.Is(err, ErrUnknownQueue) {
		return 0, false, nil
	}
	if err == nil && logEnd != math.MaxInt64 {
		end, err = h.s.states.OffsetAt(ctx, 0, logEnd)
	}
	if err != nil {
		return 0, false, err
	}
	keepPoint = math.MaxInt64
	lastValid := h.s.log.Min()
	for v, err := range h.s.inner().LocalMessages(ctx, JournalTopic, 0, max(low, end-maxKeepPointSearch)) {
		switch {
		case err == nil && v.PhysicalOffset() >= logEnd:
			return keepPoint, true, nil
		case err == nil && work.IsJournalRecord(v):
			keepPoint = int64(binary.BigEndian.Uint64(v.Body()))
			lastValid = v.PhysicalOffset()
		case err == nil || errors.Is(err, ErrCorrupt):
			keepPoint = min(keepPoint, lastValid)
		default:
			return 0, false, err
		}
	}
	return keepPoint, true, nil
}

// JournalTopic has the state of packages schedule and group. Other code must not append to it: an append that
// would disturb the state fails with [ErrInvalid].
//
// Each body in its queue 0 begins with the keep point: the lowest physical offset that the state needs, in 8 big-endian
// bytes. Retention keeps the log from the newest keep point on. To discard the state, delete the topic while no
// scheduler is open.
const JournalTopic = "rmq_sys_WARMLOG_JOURNAL"

// SetCompactor implements [parts.Appends].
func (s inner) SetCompactor(f func(ctx context.Context, below int64, forced bool) error) error {
	switch {
	case s.readOnly:
		return ErrReadOnly
	case f == nil:
		s.retention.RemoveCompactor()
	case s.closed.Load():
		return ErrClosed
	case !s.retention.SetCompactor(f):
		return errors.New("the store already has a scheduler")
	}
	return nil
}
