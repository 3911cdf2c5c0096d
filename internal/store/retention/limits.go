package retention

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/store/age"
	"github.com/warmlog/warmlog/internal/store/trim"
)

// DefaultInterval is the time between two runs if Limits.Interval is not set.
const DefaultInterval = 10 * time.Second

// Limits select the segments to delete. warmlog.Retention has the same fields, and documents them.
type Limits struct {
	MaxAge       time.Duration
	MaxBytes     int64
	WarnAbove    int
	DeleteAbove  int
	RefuseAbove  int
	KeepUnread   bool
	Readers      func(topic string, queueID int32) iter.Seq2[string, int64]
	Interval     time.Duration
	TopicMaxAge  map[string]time.Duration
	TrimConsumed []string
}

// Clone returns limits that share no map or slice with these.
func (l Limits) Clone() Limits {
	l.TopicMaxAge, l.TrimConsumed = maps.Clone(l.TopicMaxAge), slices.Clone(l.TrimConsumed)
	return l
}

// Validate returns an error for each invalid field.
func (l Limits) Validate() []error {
	var faults []error
	checkPercent := func(name string, v int) {
		if v < 0 || v > 100 {
			faults = append(faults, fmt.Errorf("Options.Retention.%s is %d, must be a percentage", name, v))
		}
	}
	checkPercent("WarnAbove", l.WarnAbove)
	checkPercent("DeleteAbove", l.DeleteAbove)
	checkPercent("RefuseAbove", l.RefuseAbove)
	if l.MaxAge < 0 || l.MaxBytes < 0 || l.Interval < 0 {
		const format = "Options.Retention: MaxAge %v, MaxBytes %d and Interval %v must not be negative"
		faults = append(faults, fmt.Errorf(format, l.MaxAge, l.MaxBytes, l.Interval))
	}
	if l.KeepUnread && l.Readers == nil {
		faults = append(faults, errors.New("Options.Retention.KeepUnread needs Readers"))
	}
	for _, topic := range slices.Sorted(maps.Keys(l.TopicMaxAge)) {
		if fault := checkTopicAge(topic, l.TopicMaxAge[topic]); fault != "" {
			faults = append(faults, fmt.Errorf("Options.Retention.TopicMaxAge[%.300q] %s", topic, fault))
		}
	}
	for i, topic := range l.TrimConsumed {
		if fault := checkConsumedTopic(topic); fault != "" {
			faults = append(faults, fmt.Errorf("Options.Retention.TrimConsumed[%d] %.300q %s", i, topic, fault))
		}
	}
	return faults
}

// checkConsumedTopic returns what is wrong with an entry of TrimConsumed, or "".
func checkConsumedTopic(topic string) string {
	switch {
	case !trim.IsQueueName(topic, 0):
		return "is not the name of a topic"
	case trim.IsSystemTopic(topic):
		return "is a topic of waiting work or a table, which cannot be trimmed"
	}
	return ""
}

// checkTopicAge returns what is wrong with an entry of TopicMaxAge, or "".
func checkTopicAge(topic string, age time.Duration) string {
	switch {
	case !trim.IsQueueName(topic, 0):
		return "is not the name of a topic"
	case trim.IsSystemTopic(topic):
		return "is a topic of waiting work or a table, which has no age of its own"
	case age != 0 && age < time.Millisecond: // a number without a unit would expire every message
		return fmt.Sprintf("is %v, must be 0 or at least 1ms", age)
	}
	return ""
}

// ages returns the range of MaxAge and the ages of topics. It is zero if nothing expires.
func (l Limits) ages() age.Ages {
	all := age.Ages{}.With(l.MaxAge)
	for _, own := range l.TopicMaxAge {
		all = all.With(own)
	}
	return all
}

// DeletesAnything reports whether a segment or a message can exceed a limit.
func (l Limits) DeletesAnything() bool {
	return l.ages().Shortest > 0 || l.MaxBytes > 0 || l.DeleteAbove > 0 || len(l.TrimConsumed) > 0
}

// Sizes of segments in bytes.
const (
	segmentUnit    = 64 << 10 // a chosen size is a multiple of it
	maxSegmentSize = 1 << 30
	smallSegment   = 16 << 20 // accepted with any MaxBytes
)

// CheckSegmentSize returns an error if a single segment would exceed MaxBytes by far.
func (l Limits) CheckSegmentSize(size int64) error {
	if l.MaxBytes > 0 && size > max(l.MaxBytes, smallSegment) {
		const format = "Options.Retention.MaxBytes is %d, must be at least the segment size of %d"
		return fmt.Errorf(format, l.MaxBytes, size)
	}
	return nil
}

// chooseSegmentSize returns the segment size of a new log: about a quarter of MaxBytes.
func (l Limits) chooseSegmentSize() int64 {
	return min(max(l.MaxBytes/4/segmentUnit, 1)*segmentUnit, maxSegmentSize)
}
