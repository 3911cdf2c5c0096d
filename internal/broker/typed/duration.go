package typed

import (
	"fmt"
	"math"
	"regexp"
	"strings"
	"time"
)

const day = 24 * time.Hour

var durationPart = regexp.MustCompile(`^(\d+(?:\.\d*)?|\.\d+)\s*(\pL+)\s*`)

// durationUnit is a multiple of a unit that time.ParseDuration knows.
type durationUnit struct {
	base  string
	times time.Duration
}

// durationUnits has the units in lower case.
var durationUnits = map[string]durationUnit{
	"ns": {"ns", 1}, "us": {"us", 1}, "µs": {"us", 1}, "μs": {"us", 1}, "ms": {"ms", 1},
	"s": {"s", 1}, "sec": {"s", 1}, "second": {"s", 1}, "seconds": {"s", 1},
	"m": {"m", 1}, "min": {"m", 1}, "minute": {"m", 1}, "minutes": {"m", 1},
	"h": {"h", 1}, "hour": {"h", 1}, "hours": {"h", 1},
	"d": {"h", 24}, "day": {"h", 24}, "days": {"h", 24},
	"w": {"h", 7 * 24}, "week": {"h", 7 * 24}, "weeks": {"h", 7 * 24},
}

// ParseDuration parses Go's syntax, and also days of 24 hours, weeks, and units as words: 3d, 1d12h, 2 weeks. Units can
// have any case, except for M, which could be months. A number other than 0 needs a unit.
func ParseDuration(text string) (time.Duration, error) {
	text = strings.TrimSpace(text)
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	rest, negative := strings.CutPrefix(text, "-")
	var sum time.Duration
	for first := true; first || rest != ""; first = false {
		part := durationPart.FindStringSubmatch(rest)
		if part == nil {
			return 0, notDuration(text)
		}
		unit, known := durationUnits[strings.ToLower(part[2])]
		if !known || part[2] == "M" {
			return 0, notDuration(text)
		}
		d, err := time.ParseDuration(part[1] + unit.base)
		if err != nil || d > (math.MaxInt64-sum)/unit.times {
			return 0, fmt.Errorf("duration %q is too long", text)
		}
		sum += d * unit.times
		rest = rest[len(part[0]):]
	}
	if negative {
		return -sum, nil
	}
	return sum, nil
}

func notDuration(text string) error {
	return fmt.Errorf("%q is not a duration with a unit, such as 500ms, 30s, 5m, 12h or 3d", text)
}

// FormatDuration returns a duration with days and without parts that are zero, such as 1d12h. ParseDuration returns the
// same duration.
func FormatDuration(d time.Duration) string {
	if d <= 0 {
		return d.String()
	}
	text := ""
	for _, unit := range []struct {
		length time.Duration
		name   string
	}{{day, "d"}, {time.Hour, "h"}, {time.Minute, "m"}} {
		if d >= unit.length {
			text += fmt.Sprintf("%d%s", d/unit.length, unit.name)
			d %= unit.length
		}
	}
	if d > 0 {
		text += d.String()
	}
	return text
}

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
