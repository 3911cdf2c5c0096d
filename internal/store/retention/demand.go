package retention

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/work"
)

// An empty node would copy weeks of another node's history, and delete nearly all of it at once. So it sends its
// limits, and the other node begins the copy where retention would have left the log. The result is the same as if the
// node had copied all and applied its limits, so it needs nothing that a copy of a shortened log does not get.

// Demand describes the part of a log that the limits of a store keep. Nodes exchange it as JSON. The zero value keeps
// the whole log.
type Demand struct {
	// MaxBytes is that of Limits, and DiskBytes the size at which the log reaches Limits.DeleteAbove. 0: no limit.
	MaxBytes   int64 `json:"maxBytes,omitempty"`
	DiskBytes  int64 `json:"diskBytes,omitempty"`
	KeepUnread bool  `json:"keepUnread,omitempty"`
	// MaxAge is the longest age of any topic that the store knows; 0: no limit.
	MaxAge time.Duration `json:"maxAge,omitempty"`
	// KeyWindow is the window of deduplication, whose records are copied whatever the limits are.
	KeyWindow time.Duration `json:"keyWindow,omitempty"`
	Now       int64         `json:"now,omitempty"` // the clock of the store, in ms since 1970
}

// Demand returns the demand of this store, whose clock has a time in ms since 1970.
func (m *Manager) Demand(now int64) Demand {
	l := m.limits.Load()
	d := Demand{MaxBytes: l.MaxBytes, MaxAge: l.longestAge()}
	if room := m.diskBytes(l); room != unlimited {
		d.DiskBytes = room
	}
	if d != (Demand{}) {
		d.KeepUnread, d.KeyWindow, d.Now = l.KeepUnread, m.options.KeyWindow, now
	}
	return d
}

// BeginFor returns the physical offset of the segment at which an empty store with a demand begins to copy this log.
// When it returns, the documents of this node have the states whose records lie below. In doubt it returns the
// beginning of the log.
func (m *Manager) BeginFor(ctx context.Context, d Demand) int64 {
	o := &m.options
	if d == (Demand{}) {
		return o.Log.Min()
	}
	o.Dispatcher.CatchUp()
	dispatched := o.Dispatcher.Offset() // the numbering is known up to there
	all := o.Log.Segments()
	all = all[:sort.Search(len(all), func(i int) bool { return all[i].Base > dispatched })]
	if len(all) < 2 {
		return o.Log.Min()
	}
	r := &run{Manager: m, applied: m.limits.Load()}
	var bySize, byAge, byKeys int // numbers of segments that may be left out
	err := o.Host.WhileOpen(func() (err error) {
		byAge, byKeys = r.countOlder(all, d)
		bySize, err = r.countExcess(ctx, all, d)
		return err
	})
	if d.KeepUnread && bySize > byAge {
		bySize = min(bySize, r.countRead(ctx, all))
	}
	count := min(max(bySize, byAge), byKeys)
	if err != nil || count == 0 {
		return o.Log.Min()
	}
	begin := min(all[count].Base, r.firstNeeded(ctx))
	return max(o.Log.Min(), begin-begin%o.Log.SegmentSize())
}

// countOlder returns the numbers of the leading segments that exceed the age of a demand, and its window of keys. The
// last segment does not count. It is called within Host.WhileOpen.
func (r *run) countOlder(all []*commitlog.Segment, d Demand) (byAge, byKeys int) {
	o := &r.options
	clock := o.Timeline.Read()
	now := min(clock.Now, d.Now) // one clock that is ahead must not make records old
	isDoubtful := o.Health.IsSet(health.ClockDoubtful, o.Paths.CommitLog())
	count := func(age time.Duration) int {
		if isDoubtful {
			return 0
		}
		return slices.IndexFunc(all, func(s *commitlog.Segment) bool {
			return s == all[len(all)-1] || clock.TimeAt(s.End()) >= now-age.Milliseconds() ||
				!clock.IsOrdered(s.Base, s.End())
		})
	}
	// An empty broker has no topics yet, and is about to get the ages that this one has.
	maxAge := Limits{MaxAge: d.MaxAge, TopicMaxAge: r.applied.TopicMaxAge}.longestAge()
	if maxAge > 0 && r.areAgesKnown() {
		byAge = count(maxAge)
	}
	if d.KeyWindow > 0 {
		return byAge, count(d.KeyWindow)
	}
	return byAge, len(all) - 1
}

// countExcess returns the number of the leading segments that exceed the sizes of a demand. It is called within
// Host.WhileOpen.
func (r *run) countExcess(ctx context.Context, all []*commitlog.Segment, d Demand) (int, error) {
	excess := func(limit int64) int {
		return sort.Search(len(all)-1, func(i int) bool { return !r.options.Log.Holds(all[i+1:], limit) })
	}
	var byDisk int
	if d.DiskBytes > 0 {
		byDisk = excess(d.DiskBytes)
	}
	if d.MaxBytes <= 0 || d.MaxBytes > unlimited/(2*maxGrowth) {
		return byDisk, nil
	}
	// Copies of waiting messages do not count, and records of progress may not. A longer part has more of them.
	count := excess(d.MaxBytes)
	for count > byDisk {
		uncounted, err := r.sumUncounted(ctx, all[count].Base, d.MaxBytes)
		fewer := excess(d.MaxBytes + uncounted)
		if err != nil || fewer >= count {
			return count, err
		}
		count = fewer
	}
	return byDisk, nil
}

// sumUncounted returns the bytes from a physical offset on by which a log can exceed a Limits.MaxBytes.
func (r *run) sumUncounted(ctx context.Context, from, maxBytes int64) (int64, error) {
	var progress int64
	for _, id := range progressQueues {
		_, bytes, err := r.sumFrom(ctx, new(work.Tally), id, from)
		if err != nil {
			return 0, err
		}
		progress += bytes
	}
	copies, err := r.countCopies(ctx, new(work.Tally), from)
	return copies + min(progress, (maxGrowth-1)*maxBytes), err
}

// countRead returns the number of the leading segments without unread messages. Only a store that keeps unread messages
// itself is certain to have been told of all groups.
func (r *run) countRead(ctx context.Context, all []*commitlog.Segment) int {
	if !r.applied.KeepUnread {
		return 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.firstUnread(ctx, all)
}

// sharedQueues are the queues of work.JournalTopic whose records outlast their segments in the documents of a node.
// Trims and deletions need none: they concern only the records before them.
var sharedQueues = [...]int32{work.OffsetQueue, work.SettingsQueue}

// firstNeeded returns the physical offset of the oldest record that a copy needs for waiting work or for a state, or 0
// if that is unknown.
func (r *run) firstNeeded(ctx context.Context) int64 {
	o := &r.options
	needed := o.Log.Max()                           // first: later work lies above it
	if archive := r.coverage(ctx); archive.IsUsed { // the copy may become the master, and has to upload the rest
		needed = min(needed, archive.End)
	}
	var j journal
	// Unlike readKeepPoint this ignores the keep point of a master, because this log may lack the copies above it.
	if r.readRecorded(ctx, &j, math.MaxInt64) != nil {
		return 0
	}
	if o.Host.IsMaster() && o.Work != nil {
		j.addHolders(ctx, o.Work)
	}
	needed = min(needed, j.lowest())
	for _, id := range sharedQueues {
		isShared, err := o.States.Share(ctx, id)
		q, exists := o.Queues.Find(work.JournalTopic, id)
		if isShared || !exists {
			continue
		}
		first, _, failed := q.Locate(ctx, 0) // a store that only copies the log has the state in no other form
		if cmp.Or(err, failed) != nil {
			return 0
		}
		needed = min(needed, first)
	}
	return needed
}
