package warmlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"slices"
	"time"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/health"
)

// Retention selects the segments to delete. The zero value deletes none and refuses no message. The oldest
// segments go first. Queue and index files follow the log.
type Retention struct {
	// MaxAge deletes a segment once its last record is older, by Options.Clock. 0: no limit. Single records
	// with an implausible store time are ignored.
	//
	// A master rolls the current segment once its first record is older than half of MaxAge. So a message stays for
	// MaxAge to 1.5 times MaxAge, also in a quiet store. Physical offsets skip the unused rest of the segment. It
	// takes no disk space, except at a slave that is a RocketMQ broker. A store with the file warmlog/replication
	// rolls only while it leads.
	//
	// A wrong clock must not delete the log. No segment expires by age while the clock and the newest record
	// are more than a year apart, or for a day after the clock was set forward by more than an hour: see
	// [ClockDoubtful]. After more than a year without messages, segments expire again
	// once a message is appended. The other limits always apply.
	MaxAge time.Duration
	// MaxBytes deletes the oldest segments of a larger log. 0: no limit. The log keeps MaxBytes and up to one segment
	// more. Without Options.SegmentSize, a new store gets segments of a quarter of MaxBytes (64 KiB to 1 GiB), which
	// also limits the size of a message. Segments that are larger than both MaxBytes and 16 MiB are refused.
	MaxBytes int64
	// WarnAbove sets the condition [DiskWarning] while a file system of the store is fuller than this percentage. 0:
	// never.
	//
	// The conditions of WarnAbove, DeleteAbove and RefuseAbove end 2 % below the limit.
	WarnAbove int
	// DeleteAbove deletes the oldest segments, whatever their age, while the log's file system is fuller than
	// this percentage. 0: never. If queues or index are on another disk, that one does not count, because
	// deleting segments may not free it.
	DeleteAbove int
	// RefuseAbove refuses appends with [ErrNoSpace] while a file system of the store is fuller than this
	// percentage. 0: never.
	RefuseAbove int
	// KeepUnread keeps segments with messages that a consumer group of Readers has not read, unless they
	// exceed MaxAge. A full disk then refuses appends. By default they are deleted, and reported by
	// Events.Expiring, Events.Expired and the log.
	KeepUnread bool
	// Readers returns the consumer groups of a queue, with the offset of the next message that each reads, or
	// nil. It is called before a segment is deleted. With package progress, return maps.All(consumers.Groups(topic,
	// queueID)).
	//
	// A group of one queue counts for all queues of the topic: where it is not returned, it has read nothing. Return
	// math.MaxInt64 for a queue that the group will never read.
	Readers func(topic string, queueID int32) iter.Seq2[string, int64]
	// Interval is the time between checks of MaxAge and MaxBytes. 0: 10 s. File systems are measured every
	// second or more often.
	Interval time.Duration
}

// RocketMQRetention returns the defaults of a RocketMQ broker: 72 hours, deletion at any age above 85 % of
// the disk, and no messages above 90 %. Unlike RocketMQ it uses store times instead of the modification times
// of files, and deletes at any hour.
func RocketMQRetention() Retention {
	return Retention{MaxAge: 72 * time.Hour, WarnAbove: 75, DeleteAbove: 85, RefuseAbove: 90}
}

const retentionInterval = 10 * time.Second

func (r *Retention) faults() (faults []error) {
	percent := func(name string, v int) {
		if v < 0 || v > 100 {
			faults = append(faults, fmt.Errorf("Options.Retention.%s is %d, must be a percentage", name, v))
		}
	}
	percent("WarnAbove", r.WarnAbove)
	percent("DeleteAbove", r.DeleteAbove)
	percent("RefuseAbove", r.RefuseAbove)
	if r.MaxAge < 0 || r.MaxBytes < 0 || r.Interval < 0 {
		faults = append(faults, fmt.Errorf("Options.Retention: MaxAge %v, MaxBytes %d and Interval %v must not be negative", r.MaxAge, r.MaxBytes, r.Interval))
	}
	if r.KeepUnread && r.Readers == nil {
		faults = append(faults, fmt.Errorf("Options.Retention.KeepUnread needs Readers"))
	}
	return faults
}

// Retention returns the limits that apply.
func (s *Store) Retention() Retention { return *s.retention.Load() }

// SetRetention replaces Options.Retention until the store is closed. A nil Readers keeps the present one. Once it has
// returned, the former limits delete nothing. The new ones are applied in the background, or by [Store.Retain].
func (s *Store) SetRetention(r Retention) error {
	if err := s.enterAlone(); err != nil {
		return err
	}
	defer s.leaveAlone()
	if r.Readers == nil {
		r.Readers = s.Retention().Readers
	}
	r.Interval = cmp.Or(r.Interval, retentionInterval)
	if err := errors.Join(r.faults()...); err != nil {
		return err
	}
	if err := s.fitSegments(&r); err != nil {
		return err
	}
	s.retention.Store(&r)
	s.w.wakeRetention()
	return nil
}

// fitSegments chooses the segment size of an empty log from MaxBytes, and checks that of any other.
func (s *Store) fitSegments(r *Retention) error {
	if r.MaxBytes > 0 && s.options.SegmentSize == 0 && len(s.log.Segments()) == 0 && s.replicas.Load() == nil {
		const unit = 64 << 10
		return s.appender.SetSegmentSize(min(max(r.MaxBytes/4/unit, 1)*unit, 1<<30))
	}
	return r.allows(s.log.SegmentSize())
}

// allows returns an error if a single segment would exceed MaxBytes by far.
func (r *Retention) allows(segmentSize int64) error {
	if r.MaxBytes > 0 && segmentSize > max(r.MaxBytes, 16<<20) {
		return fmt.Errorf("Options.Retention.MaxBytes is %d, must be at least the segment size of %d", r.MaxBytes, segmentSize)
	}
	return nil
}

// Unread is the number of messages of a queue that are deleted before a consumer group has read them.
type Unread struct {
	Group    string
	Topic    string
	QueueID  int32
	Messages int64
}

// Expired describes the deletion of a segment.
type Expired struct {
	File   string
	From   int64 // physical offset of its first byte
	Bytes  int64
	Why    string // the limit that it exceeds
	Unread []Unread
}

// unread describes the first group that has not read the segment.
func (e *Expired) unread() string {
	u := e.Unread[0]
	text := fmt.Sprintf("group %s has %d unread messages of %s/%d in it", u.Group, u.Messages, u.Topic, u.QueueID)
	if more := len(e.Unread) - 1; more > 0 {
		text += fmt.Sprintf(", and %d more", more)
	}
	return text
}

// end returns the physical offset after the segment.
func (e *Expired) end() int64 { return e.From + e.Bytes }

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
	s.w.retainMu.Lock()
	defer s.w.retainMu.Unlock()
	r := s.retention.Load()
	// Measure once: a file system can report freed space late.
	excess, err := s.health.Measure(s.diskLimits)
	if err != nil {
		return nil, err
	}
	var old *expiry
	err = s.whileOpen(func() error {
		if old = s.expiry(r.MaxAge); old != nil {
			s.roll(ctx, old)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	_ = s.compactJournal(ctx, 0, false) // a failure matters once it keeps a segment: see KeptJournal
	var all []Expired
	began := s.log.Max()
	for ctx.Err() == nil {
		e, err := s.retainOne(ctx, r, excess, old, began)
		if err != nil {
			return all, err
		}
		if e == nil {
			break
		}
		excess -= e.Bytes
		all = append(all, *e)
		if err := s.notify(s.options.Events.Expired, *e); err != nil {
			return all, err
		}
	}
	if len(all) == 0 {
		return nil, ctx.Err()
	}
	if _, err := s.health.Measure(s.diskLimits); err != nil {
		return all, err
	}
	for _, q := range s.queues.All() {
		err := s.whileOpen(func() error {
			_, err := q.Expire()
			return err
		})
		if err != nil {
			return all, err
		}
	}
	err = s.whileOpen(s.dispatch.ExpireIndex)
	return all, cmp.Or(err, ctx.Err())
}

// roll ends the current segment if its first record is old, so that it can expire. The caller holds retainMu and using.
func (s *Store) roll(ctx context.Context, e *expiry) {
	segments, a := s.log.Segments(), s.appender
	last := segments[len(segments)-1]
	if times := s.log.FirstTimes(last.Base); !slices.ContainsFunc(times, func(t int64) bool { return t > 0 && t < e.now-e.age/2 }) {
		return
	}
	if a.End() < last.End() && !s.mayRoll() { // a slave receives the blank, and then only begins the next segment
		return
	}
	err := a.Roll(last.Base)
	if err == nil {
		s.w.rolledEnd, s.w.rolledAt = last.End(), e.now
		err = a.Commit(ctx, last.End())
	}
	if err != nil { // older segments still expire, which may free the space that is missing
		s.options.Logger.Warn("cannot roll the segment", "file", last.Path(), "error", err)
	}
	s.dispatch.CatchUp()
}

// mayRoll reports whether the store may append a blank. Outside of its own epoch, its log would diverge from the others.
func (s *Store) mayRoll() bool {
	if s.Role() != getmessage.Master {
		return false
	}
	if r := s.replicas.Load(); r != nil {
		return r.admit() == nil
	}
	_, err := os.Stat(s.paths.Replication()) // if it exists, replication has not started yet, or has ended
	return os.IsNotExist(err)
}

// justRolled reports whether slaves may still need the blank of a segment. Without it they could not continue their logs.
func (s *Store) justRolled(seg *commitlog.Segment, e *expiry) bool {
	since := e.now - s.w.rolledAt
	return s.replicas.Load() != nil && seg.End() == s.w.rolledEnd && since >= 0 && since < min(e.age/2, time.Minute.Milliseconds())
}

// call runs a callback of the user. Close does not wait for it. After Close, call returns [ErrClosed], and f
// may still be running.
func (s *Store) call(f func()) error {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	select {
	case <-done:
		return nil
	case <-s.w.closing:
		return ErrClosed
	}
}

// notify calls Events.Expiring or Events.Expired.
func (s *Store) notify(f func(Expired), e Expired) error {
	if f == nil {
		return nil
	}
	return s.call(func() { f(e) })
}

// retainOne deletes the oldest segment if it exceeds a limit. excess is the number of bytes above
// Retention.DeleteAbove, old the expiry by age.
// The journal is compacted only below the physical offset began, so that a run does not copy its own copies.
func (s *Store) retainOne(ctx context.Context, r *Retention, excess int64, old *expiry, began int64) (*Expired, error) {
	var e *Expired
	var forced bool
	err := s.whileOpen(func() error {
		e, forced = s.beyond(r, excess, old)
		return nil
	})
	if err != nil {
		return nil, err
	}
	kept := Condition{Name: KeptUnread, Path: s.paths.CommitLog()}
	if e == nil {
		s.health.Update(health.KeptUnread, kept.Path, nil)
		s.health.Update(health.KeptJournal, kept.Path, nil)
		return nil, nil
	}
	var positions []reading
	if err := s.call(func() { positions = s.readings() }); err != nil {
		return nil, err
	}
	checkpointed := false
	err = s.whileOpen(func() (err error) {
		if e.Unread, err = s.unread(ctx, positions, e.end()); err != nil {
			return err
		}
		if forced && r.KeepUnread && len(e.Unread) > 0 {
			kept.Err = fmt.Errorf("%s is kept (%s): %s", e.File, e.Why, e.unread())
			return nil
		}
		// The next Open reads the log from the checkpoint on.
		if e.end() > s.checkpoints.Offset() {
			err = s.checkpoints.Save(ctx)
		}
		checkpointed = e.end() <= s.checkpoints.Offset() // else it is not dispatched yet
		return err
	})
	if err != nil {
		return nil, err
	}
	s.health.Update(health.KeptUnread, kept.Path, kept.Err)
	if !checkpointed {
		return nil, nil
	}
	if keeps, err := s.journalKeeps(ctx, e, forced, e.From < began); keeps || err != nil {
		return nil, err
	}
	for _, u := range e.Unread {
		s.options.Logger.Warn("unread messages deleted", "group", u.Group, "topic", u.Topic, "queue", u.QueueID, "messages", u.Messages, "file", e.File, "why", e.Why)
	}
	if err := s.notify(s.options.Events.Expiring, *e); err != nil {
		return nil, err
	}
	removed := false
	err = s.whileOpen(func() (err error) {
		// The log may have been truncated since, or the limits changed.
		if removed = s.log.Min() == e.From && e.end() <= s.checkpoints.Offset() && r == s.retention.Load(); removed {
			e.Bytes, err = s.log.RemoveFirst()
		}
		return err
	})
	if err != nil || !removed {
		return nil, err
	}
	s.options.Logger.Info("segment deleted", "file", e.File, "why", e.Why)
	return e, nil
}

// beyond returns the oldest segment if it exceeds a limit, or nil. forced is set if the segment has not
// reached its age.
func (s *Store) beyond(r *Retention, excess int64, old *expiry) (e *Expired, forced bool) {
	segments := s.log.Segments()
	if len(segments) < 2 {
		return nil, false
	}
	first := segments[0]
	e = &Expired{File: first.Path(), From: first.Base, Bytes: first.Size}
	switch {
	case old != nil && !s.justRolled(first, old) && s.expired(segments, old):
		e.Why = fmt.Sprintf("older than %v", r.MaxAge)
		return e, false
	case r.MaxBytes > 0 && s.log.Holds(segments[1:], r.MaxBytes):
		e.Why = fmt.Sprintf("log larger than %d bytes", r.MaxBytes)
	case excess > 0:
		e.Why = fmt.Sprintf("disk use above %d %%", r.DeleteAbove)
	default:
		return nil, false
	}
	return e, true
}

// reading is the next offset of a consumer group in a queue.
type reading struct {
	queue  *consumequeue.Queue
	group  string
	offset int64
}

// readings returns the results of Retention.Readers for all queues.
func (s *Store) readings() (all []reading) {
	readers := s.Retention().Readers
	if readers == nil {
		return nil
	}
	queues := s.queues.All()
	topics := map[string]map[string]map[int32]int64{} // offsets by topic, group and queue
	for _, q := range queues {
		if groups := readers(q.Topic(), q.ID()); groups != nil {
			if topics[q.Topic()] == nil {
				topics[q.Topic()] = map[string]map[int32]int64{}
			}
			topic := topics[q.Topic()]
			for group, offset := range groups {
				if topic[group] == nil {
					topic[group] = map[int32]int64{}
				}
				topic[group][q.ID()] = offset
			}
		}
	}
	for _, q := range queues {
		for group, offsets := range topics[q.Topic()] {
			all = append(all, reading{q, group, offsets[q.ID()]})
		}
	}
	return all
}

// unread returns the unread messages below a physical offset, by topic, queue and group.
func (s *Store) unread(ctx context.Context, positions []reading, below int64) (all []Unread, err error) {
	var q *consumequeue.Queue
	var low, next int64
	for _, p := range positions {
		if p.queue != q {
			q = p.queue
			if low, _, err = q.Bounds(ctx); err != nil {
				return nil, err
			}
			next = q.FirstAt(below)
		}
		if n := next - max(p.offset, low); n > 0 {
			all = append(all, Unread{p.group, q.Topic(), q.ID(), n})
		}
	}
	slices.SortFunc(all, func(a, b Unread) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.QueueID, b.QueueID), cmp.Compare(a.Group, b.Group))
	})
	return all, nil
}

const (
	// maxClockGap is the largest difference between the clock and the newest records at which segments expire
	// by age.
	maxClockGap = 365 * 24 * time.Hour
	// maxClockStep is the largest step forward of the clock that is trusted at once. After a larger one,
	// segments do not expire by age for clockTrial, which leaves time to correct a wrong clock.
	maxClockStep = time.Hour
	clockTrial   = 24 * time.Hour
)

// expiry decides which segments have expired by age.
type expiry struct {
	now    int64 // ms since 1970
	age    int64 // Retention.MaxAge in ms
	latest int64 // later store times are implausible
}

// clockWatch detects steps of the clock.
type clockWatch struct {
	wall    time.Time     // last reading of the clock
	elapsed time.Duration // monotonic time of that reading
	trial   time.Duration // monotonic time until which the clock is not trusted
}

// read compares the clock with the monotonic time. It returns the time for which the clock will not be trusted.
func (w *clockWatch) read(wall time.Time, elapsed time.Duration) time.Duration {
	step := wall.Sub(w.wall) - (elapsed - w.elapsed)
	switch {
	case w.wall.IsZero():
	case step > maxClockStep:
		w.trial = elapsed + clockTrial
	case step < -maxClockStep: // usually set back to the right time
		w.trial = 0
	}
	w.wall, w.elapsed = wall, elapsed
	return max(0, w.trial-elapsed)
}

// expiry returns the expiry by Retention.MaxAge, or nil if there is no such limit or the clock is doubtful.
// The caller holds retainMu.
func (s *Store) expiry(age time.Duration) *expiry {
	doubtful := Condition{Name: ClockDoubtful, Path: s.paths.CommitLog()}
	if age == 0 {
		s.health.Update(health.ClockDoubtful, doubtful.Path, nil)
		return nil
	}
	now := s.options.Clock()
	var trial time.Duration
	if s.options.elapsed != nil {
		trial = s.w.clock.read(now.Round(0), s.options.elapsed())
	}
	var times []int64 // of the newest records
	for _, seg := range slices.Backward(s.log.Segments()) {
		if end := min(seg.End(), s.log.Max()); end > seg.Base && len(times) < commitlog.MinStoreTimes {
			times = append(s.log.LastTimes(end), times...)
		}
	}
	e := &expiry{now: now.UnixMilli(), age: age.Milliseconds()}
	var near bool
	switch e.latest, near = latest(times, now.UnixMilli()); {
	case len(times) == 0: // no segment has expired
	case !near:
		doubtful.Err = fmt.Errorf("clock at %s, newest record at %s: no segment expires by age while they are more than a year apart; if the clock is right, append a message",
			now.UTC().Format(time.DateTime), time.UnixMilli(times[len(times)-1]).UTC().Format(time.DateTime))
	case trial > 0:
		doubtful.Err = fmt.Errorf("clock set forward by more than %v: no segment expires by age for %v", maxClockStep, trial.Round(time.Second))
	}
	s.health.Update(health.ClockDoubtful, doubtful.Path, doubtful.Err)
	if !near || trial > 0 {
		return nil
	}
	return e
}

// latest returns the highest plausible store time, and whether the clock is within maxClockGap of the newest records.
// It uses the last record, or the majority if the last one is wrong. If most records are ahead of the clock, the clock
// is behind.
func latest(times []int64, now int64) (latest int64, near bool) {
	if len(times) == 0 {
		return now, false
	}
	isNear := func(t int64) bool {
		apart := max(t, now) - min(t, now)
		return apart >= 0 && apart <= maxClockGap.Milliseconds() // negative after an overflow
	}
	last := times[len(times)-1]
	most := slices.Sorted(slices.Values(times))[(len(times)-1)/2]
	latest = now
	if isNear(most) {
		latest = max(now, most)
	}
	return latest + commitlog.MaxTimeLead, isNear(last) || isNear(most)
}

// expired reports whether the last record of the oldest segment exceeds Retention.MaxAge. If the store times
// at its end are implausible, the end of the next segment decides, which is not older.
func (s *Store) expired(segments []*commitlog.Segment, e *expiry) bool {
	begin, _ := e.newest(s.log.FirstTimes(segments[0].Base))
	for _, seg := range segments {
		end := min(seg.End(), s.log.Max())
		if end <= seg.Base {
			break
		}
		// Store times that fall come from a clock that was behind.
		if last, ok := e.newest(s.log.LastTimes(end)); ok && last >= begin-commitlog.MaxTimeLead {
			return last < e.now-e.age
		}
	}
	return false
}

// newest returns the highest plausible store time of a list.
func (e *expiry) newest(times []int64) (newest int64, ok bool) {
	for _, t := range times {
		if t > 0 && t <= e.latest {
			newest, ok = max(newest, t), true
		}
	}
	return newest, ok
}

// diskLimits returns the limits of Retention that concern file systems.
func (s *Store) diskLimits() health.DiskLimits {
	r := s.retention.Load()
	return health.DiskLimits{
		WarnAbove: r.WarnAbove, DeleteAbove: r.DeleteAbove, RefuseAbove: r.RefuseAbove, Interval: r.Interval,
	}
}
