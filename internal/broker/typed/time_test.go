package typed_test

import (
	"math"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/broker/typed"
)

func TestTimesHaveManyForms(t *testing.T) {
	const (
		ms       = 1_700_000_000_000 // 2023-11-15 06:13:20 in the zone of now
		midnight = ms - (6*3600+13*60+20)*1000
	)
	now := time.UnixMilli(ms).In(time.FixedZone("", 8*3600))
	type result struct {
		first, length int64
		remark        bool
	}
	parse := func(text string) (result, error) {
		got, err := typed.ParseTime(text, now)
		return result{got.First, got.Last - got.First, got.Remark != ""}, err
	}
	wholeDay := result{midnight, day.Milliseconds() - 1, true}
	accepts(t, parse, map[string]result{
		"0": {}, "-1": {first: -1}, "5": {first: 5}, "1700000000000": {first: ms},
		"99999999999999": {first: 99999999999999}, "9223372036854775807": {first: math.MaxInt64},
		"2023-11-14T22:13:20Z": {first: ms}, "2023-11-14t22:13:20.5z": {first: ms + 500},
		"2023-11-14 22:13:20 UTC": {first: ms}, "2023-11-14T17:13:20-05:00": {first: ms},
		"2023-11-15 03:43:20 +0530": {first: ms}, "2023-11-14 23:13:20+01": {first: ms},
		"now": {first: ms}, "1d ago": {first: ms - day.Milliseconds()},

		"1700000000": {ms, 0, true}, "1700000000000000": {ms * 1000, 0, true}, "20231115061320": {ms, 0, true},
		"2023-11-15#06:13:20:007": {ms + 7, 0, true}, "2023-11-15 06:13:20,007": {ms + 7, 0, true},
		"2023/11/15 6:13": {ms - 20_000, 0, true}, "2023-11-15": wholeDay, "20231115": wholeDay,
	})
	refuses(t, parse, "not a time", "", "01/02/2024", "2023-02-30", "2023-11-15 25:00", "2023-11-15 06:13 CST",
		"2023-11-15T06:13+99", "1.7e12")
	refuses(t, parse, "not a duration", "long ago")
}
