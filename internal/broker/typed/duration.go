package typed

import (
	"fmt"
	"strings"
	"time"

	"github.com/prometheus/common/model"
)

// ParseDuration parses Go's syntax, in which a broker saves its settings, or that of Prometheus, which has whole days
// of 24 hours and weeks: 1.5h, 3d, 1d12h, 2w. A number other than 0 needs a unit. Years have no fixed length, and are
// refused.
func ParseDuration(text string) (time.Duration, error) {
	text = strings.TrimSpace(text)
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	if d, err := model.ParseDuration(text); err == nil && !strings.Contains(text, "y") {
		return time.Duration(d), nil
	}
	return 0, fmt.Errorf("%q is not a duration with a unit, such as 500ms, 1.5h, 3d or 1d12h, up to 290 years", text)
}

// FormatDuration returns a duration for people, in whole milliseconds and without parts that are zero, such as 1d12h.
func FormatDuration(d time.Duration) string { return model.Duration(d).String() }

// ParseDurations parses a list of durations, such as RocketMQ's messageDelayLevel. See Fields for the separators.
func ParseDurations(text string) ([]time.Duration, error) {
	var list []time.Duration
	for _, field := range Fields(text) {
		d, err := ParseDuration(field)
		if err != nil {
			return nil, err
		}
		list = append(list, d)
	}
	return list, nil
}
