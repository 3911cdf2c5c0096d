package archive_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

const localAge = 5 * time.Minute

// withLongTopic keeps the log for localAge, and the topic audit for an age of its own.
func withLongTopic(age time.Duration) func(*warmlog.Options) {
	return func(o *warmlog.Options) {
		o.Retention = warmlog.Retention{MaxAge: localAge, TopicMaxAge: map[string]time.Duration{"audit": age}}
	}
}

func TestArchivedTopicKeepsNoSegmentBeyondTheAgeOfTheStore(t *testing.T) {
	long.WithoutRace(t)
	ages := map[string]time.Duration{"a year": 365 * 24 * time.Hour, "for ever": 0}
	bubble.Each(t, ages, func(t *testing.T, age time.Duration) {
		r := newRig(t, withLongTopic(age))
		r.add(1, "audit")
		r.add(300, "orders")
		r.settle()
		if begin := r.Stats().Min; begin > 0 {
			t.Fatalf("the log begins at %d before its age", begin)
		}
		time.Sleep(4 * localAge)
		r.settle()
		if st := r.Stats(); st.Segments > 2 {
			t.Errorf("%d segments are kept by %q", st.Segments, st.KeptBy)
		}
		r.reopen()
		r.expect("audit", pulled{messages: 1})
		r.expect("orders", pulled{messages: 300})
	})
}

func TestLongTopicKeepsItsSegmentWhileTheStoreLacksItsBucket(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := newRig(t, withLongTopic(0))
		r.add(1, "audit")
		r.add(300, "orders")
		r.settle()
		r.options.Archive = warmlog.Archive{}
		r.reopen()
		time.Sleep(4 * localAge)
		r.retain()
		storetest.Whole(t, r.Store, "audit", 0, 1)
	})
}
