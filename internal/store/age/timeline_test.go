package age_test

import (
	"os"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/store/age"
	"github.com/warmlog/warmlog/internal/testing/enginetest"
)

const hour = int64(time.Hour / time.Millisecond)

var ages = age.Ages{}.With(time.Hour)

// check takes a reading as a run of retention does, and returns the time of a place.
func check(t *testing.T, timeline *age.Timeline, end int64) int64 {
	t.Helper()
	r, doubt := timeline.Check(ages)
	enginetest.Must(t, doubt)
	defer timeline.Save()
	defer timeline.Finish(r)
	return r.TimeAt(end)
}

func TestSightingOutlastsTheProcessButNotItsRecords(t *testing.T) {
	p := enginetest.NewParts(t)
	timeline, right := p.Timeline(), p.Now
	p.Dispatch(t, 0, 1)
	p.Now = right.Add(100 * time.Hour)
	p.Dispatch(t, 0, 1)
	p.Now = right.Add(time.Hour)
	end, seen := p.Max(), p.Now.UnixMilli()
	check(t, timeline, end)

	p.Now = p.Now.Add(time.Hour)
	if timeline = p.Timeline(); check(t, timeline, end) != seen {
		t.Errorf("after a restart the record counts from %d, want %d", check(t, timeline, end), seen)
	}
	timeline.Truncate(end - 1)
	if got := check(t, timeline, end); got != p.Now.UnixMilli() {
		t.Errorf("another record at that place counts from %d, want %d", got, p.Now.UnixMilli())
	}
	p.Now = right.Add(101 * time.Hour)
	if got, want := check(t, timeline, end), right.UnixMilli()+100*hour; got != want {
		t.Errorf("once the clock has reached its store time, the record counts from %d, want %d", got, want)
	}
	if _, err := os.Stat(p.Paths.Clock()); !os.IsNotExist(err) {
		t.Errorf("the file stays without a sighting: %v", err)
	}
}

// A slave whose clock is behind sees records from the future for as long as it runs.
func TestManySightingsStayBoundedAndDateEachPlaceLateByAPartOfItsAge(t *testing.T) {
	p := enginetest.NewParts(t)
	timeline := p.Timeline()
	const ahead, step = 200 * 24 * time.Hour, 10 * time.Minute
	arrived := map[int64]int64{}
	for range 500 {
		p.Now = p.Now.Add(ahead)
		p.Dispatch(t, 0, 1)
		p.Now = p.Now.Add(step - ahead)
		arrived[p.Max()] = p.Now.UnixMilli()
		_, doubt := timeline.Check(ages)
		enginetest.Must(t, doubt)
	}
	now := p.Now.UnixMilli()
	for end, at := range arrived {
		if got := timeline.TimeOf(end, now+ahead.Milliseconds(), now); got < at || got-at > (now-at)/3 {
			t.Errorf("a place with an age of %d ms is dated %d ms late", now-at, got-at)
		}
	}
	timeline.Save()
	if info, err := os.Stat(p.Paths.Clock()); err != nil || info.Size() > 8<<10 {
		t.Errorf("the file: %v, %v", info, err)
	}
}

// The second time, the clock is less far behind. The first sighting would make the records three hours old.
func TestSightingOfACorrectedClockDoesNotCountAgain(t *testing.T) {
	p := enginetest.NewParts(t)
	timeline, right := p.Timeline(), p.Now
	first := p.Dispatch(t, 0, 1)[0]
	for _, offset := range []time.Duration{-5 * time.Hour, 0, -2 * time.Hour} {
		p.Now = right.Add(offset)
		p.Dispatch(t, 0, 1)
	}
	if got := check(t, timeline, first.Offset+int64(len(first.Data))); got != p.Now.UnixMilli() {
		t.Errorf("the first record is %d ms old", p.Now.UnixMilli()-got)
	}
}

func TestCallersDatePlacesWhileFallsAreNoted(t *testing.T) {
	p := enginetest.NewParts(t)
	timeline, now := p.Timeline(), p.Now.UnixMilli()
	var callers sync.WaitGroup
	for i := range int64(64) {
		callers.Go(func() {
			timeline.NoteFall(age.Fall{Physical: i, From: now - hour, To: now - 3*hour}, now)
			if got := timeline.TimeOf(i+1, now-3*hour, now); got != now-hour {
				t.Errorf("the record after fall %d is %d ms old", i, now-got)
			}
		})
	}
	callers.Wait()
}
