package retention

import (
	"fmt"

	"github.com/warmlog/warmlog/internal/store/work"
)

// stay is the result of a run for the segment that it has not deleted.
type stay struct {
	from int64  // physical offset of the segment
	why  string // empty if only the limits of the store keep it
}

// WhyOldestStays tells an operator in a sentence what has kept the oldest segment at the last run.
func (m *Manager) WhyOldestStays() string {
	if last := m.stay.Load(); last != nil && last.why != "" && last.from == m.options.Log.Min() {
		return last.why
	}
	if limits := m.limits.Load(); limits.MaxAge == 0 && limits.MaxBytes == 0 && limits.DeleteAbove == 0 {
		return "the oldest segment stays, because the store has no limit"
	}
	return "the oldest segment is within the limits of the store"
}

// explain returns [stay].why for a final step.
func (f *findings) explain(reason step) string {
	if _, cause := f.whyKept(reason); cause != nil {
		return fmt.Sprintf("the oldest segment is kept: %v", cause)
	}
	switch keeper := f.keptBy(); {
	case reason == keepForLaggard:
		return "the oldest segment waits for a slave that lags"
	case reason == keepUndispatched:
		return "the oldest segment waits for a checkpoint"
	case keeper == work.JournalTopic:
		return "timers or jobs keep the oldest segment"
	case keeper != "":
		return fmt.Sprintf("topic %s keeps the oldest segment", keeper)
	case f.topics != nil && !f.topics.isUnused:
		return "the oldest segment has no messages, but a slave or the window of unique keys needs it"
	}
	return ""
}
