package retention

import (
	"context"
	"math"
	"os"
	"sort"
	"time"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/commitlog"
)

// Two decisions of replication depend on what the limits of one node would keep of a log that it does not have as a
// whole: what an empty node copies (demand.go), and what a node that starts over must not delete (gap.go). This file
// has the measurements that they share. Both round towards keeping.

// unlimited is the size of a log without a limit.
const unlimited = math.MaxInt64

// diskBytes returns the size of the log at which its disk reaches Limits.DeleteAbove, and at least 1.
func (m *Manager) diskBytes(l *Limits) int64 {
	if l.DeleteAbove == 0 {
		return unlimited
	}
	usage, err := fsutil.DiskUsage(m.options.Paths.CommitLog())
	if err != nil || usage.All == 0 {
		return unlimited
	}
	room := usage.All/100*int64(l.DeleteAbove) - usage.Used + m.options.Reserve.CacheBytes()
	for _, segment := range m.options.Log.Segments() {
		if info, err := os.Stat(segment.Path()); err == nil {
			room += fsutil.Allocated(info)
		}
	}
	return max(room, 1)
}

// bytesOf returns the visible bytes of the newest segments, as Limits.MaxBytes counts them.
func (m *Manager) bytesOf(newest []*commitlog.Segment) int64 {
	if len(newest) == 0 {
		return 0
	}
	log := m.options.Log
	length := max(0, log.Max()-newest[0].Base)
	return int64(sort.Search(int(length), func(n int) bool { return !log.Holds(newest, int64(n)+1) }))
}

// firstUnread returns the index of the first of some segments up to which a group has unread messages, or their number.
// It returns 0 if the groups are unknown. The caller holds Manager.mu, outside of Host.WhileOpen.
func (r *run) firstUnread(ctx context.Context, all []*commitlog.Segment) int {
	r.needsGroups = true
	readers, groupsKnown, err := r.listReaders(ctx, func(string) bool { return true })
	var j journal
	if err == nil && !groupsKnown {
		j.keepPoint, j.exists, err = r.options.Host.JournalKeepPoint(ctx, math.MaxInt64)
	}
	if err != nil || j.mayHaveGroups() {
		return 0
	}
	return sort.Search(len(all), func(i int) bool {
		var unread []Unread
		err := r.options.Host.WhileOpen(func() (err error) {
			unread, err = countUnread(ctx, readers, all[i].End())
			return err
		})
		return err != nil || len(unread) > 0
	})
}

// longestAge returns the age after which all messages have expired, or 0 if some never do.
func (l Limits) longestAge() (longest time.Duration) {
	longest = l.MaxAge
	for _, own := range l.TopicMaxAge {
		longest = longerAge(longest, own)
	}
	return longest
}

// longerAge returns the longer of two ages. 0 is for ever.
func longerAge(a, b time.Duration) time.Duration {
	if a == 0 || b == 0 {
		return 0
	}
	return max(a, b)
}

// ageOf returns the age of the messages of a topic, or 0.
func (l Limits) ageOf(topic string) time.Duration {
	if own, hasOwn := l.TopicMaxAge[topic]; hasOwn {
		return own
	}
	return l.MaxAge
}
