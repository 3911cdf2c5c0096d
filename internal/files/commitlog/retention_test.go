package commitlog_test

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/warmlog/warmlog/internal/files/commitlog"
)

// appendAt appends a record at a time of the clock, and returns its store time.
func (l *testLog) appendAt(now int64, body int) int64 {
	l.t.Helper()
	r := []commitlog.Record{{Data: encode(body)}}
	must(l.t, l.a.Append(r, now))
	return r[0].StoreTime
}

// Store times do not fall while the clock is corrected, and one wrong time does not affect later ones.
func TestStoreTimesFollowClock(t *testing.T) {
	const now, minute, year = int64(1_800_000_000_000), 60_000, 365 * 24 * 3_600_000
	for name, row := range map[string]struct {
		newest      int64 // in the log when it is opened
		clock, want []int64
	}{
		"rises":                      {0, []int64{now, now, now + 5}, []int64{now, now, now + 5}},
		"set back a little":          {0, []int64{now, now - minute, now - 1, now + 1}, []int64{now, now, now, now + 1}},
		"set back":                   {0, []int64{now, now - minute - 1, now - minute}, []int64{now, now - minute - 1, now - minute}},
		"years ahead once":           {0, []int64{now, now + 10*year, now + 1, now + 2}, []int64{now, now + 10*year, now + 1, now + 2}},
		"years ahead before opening": {now + 10*year, []int64{now, now + 1}, []int64{now, now + 1}},
		"ahead before opening":       {now + 500, []int64{now, now + 501}, []int64{now + 500, now + 501}},
		"years behind once":          {0, []int64{now, now - 10*year, now + 1}, []int64{now, now - 10*year, now + 1}},
		"invalid time in the log":    {math.MaxInt64, []int64{now, now + 1}, []int64{now, now + 1}},
	} {
		log, err := commitlog.Open(t.TempDir(), commitlog.Options{SegmentSize: segmentSize})
		must(t, err)
		a, err := log.OpenAppender(0, 0, row.newest, commitlog.AppendOptions{})
		must(t, err)
		l := &testLog{Log: log, a: a, t: t}
		var got []int64
		for _, at := range row.clock {
			got = append(got, l.appendAt(at, 10))
		}
		if !slices.Equal(got, row.want) {
			t.Errorf("clock %s: %d, want %d", name, got, row.want)
		}
		l.close()
	}
}

// The first and last store times of a segment are found whatever the size of the records, and without reading all of it.
func TestStoreTimesAtEndsOfSegment(t *testing.T) {
	for _, body := range []int{10, 5000, 200 << 10, 900 << 10} {
		t.Run(fmt.Sprint(body), func(t *testing.T) {
			const size = 4 << 20
			log, err := commitlog.Open(t.TempDir(), commitlog.Options{SegmentSize: size})
			must(t, err)
			a, err := log.OpenAppender(0, 0, 0, commitlog.AppendOptions{})
			must(t, err)
			l := &testLog{Log: log, a: a, t: t}
			defer l.close()
			now, last := int64(0), int64(0)
			for a.End() < size+size/2 {
				now++
				if l.appendAt(now, body); a.End() <= size {
					last = now // of the first segment
				}
			}
			check := func(what string, times []int64, from int64) {
				t.Helper()
				if len(times) < commitlog.MinStoreTimes || len(times) > 2000 {
					t.Errorf("%s: %d times", what, len(times))
				}
				for i, at := range times {
					if at != from+int64(i) {
						t.Fatalf("%s: %v, want them from %d on", what, times, from)
					}
				}
			}
			check("beginning", l.FirstTimes(0), 1)
			check("beginning of the second segment", l.FirstTimes(size), last+1)
			times := l.LastTimes(size)
			check("end of the first segment", times, last+1-int64(len(times)))
			times = l.LastTimes(l.Max())
			check("end of the log", times, now+1-int64(len(times)))
			if times := l.LastTimes(100 * size); times != nil {
				t.Errorf("times of no segment: %v", times)
			}
		})
	}
}
