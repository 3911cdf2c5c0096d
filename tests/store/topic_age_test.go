package store_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// agingOptions returns options with ages, and a function that moves their clock.
func agingOptions(store time.Duration, topics map[string]time.Duration) (warmlog.Options, func(time.Duration)) {
	var passed atomic.Int64
	o := trimOptions()
	o.Clock = func() time.Time { return time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).Add(time.Duration(passed.Load())) }
	o.Retention.MaxAge, o.Retention.TopicMaxAge = store, topics
	return o, func(d time.Duration) { passed.Add(int64(d)) }
}

func TestTopicExpiresBeforeTheStore(t *testing.T) {
	t.Parallel()
	ages := map[string]time.Duration{"no limit": 0, "a longer age": 100 * time.Hour}
	storetest.Each(t, ages, func(t *testing.T, storeAge time.Duration) {
		dir := t.TempDir()
		o, pass := agingOptions(storeAge, map[string]time.Duration{"metrics": time.Hour})
		s := storetest.Create(t, dir, o)
		addKeyed(t, s, "orders", 0, 5)
		for off := range int64(40) {
			addKeyed(t, s, "metrics", off, 1)
			pass(time.Minute)
		}
		written := s.Stats().Written
		if retain(t, s); s.Stats().Written != written {
			t.Error("a record was written although nothing has expired")
		}
		pass(20*time.Minute + time.Second)
		var low int64
		for _, more := range []int64{1, 2, 7, 13, 17} {
			retain(t, s)
			shows(t, s, "metrics", low+1, 40)
			pass(time.Duration(more) * time.Minute)
			low += more
		}
		retain(t, s)
		written = s.Stats().Written
		if retain(t, s); s.Stats().Written != written {
			t.Error("a second check has written again")
		}
		reader := storetest.Open(t, dir, warmlog.Options{}) // knows no age
		shows(t, reader, "metrics", 40, 40)
		shows(t, reader, "orders", 0, 5)
	})
}

func TestMessageStaysIfOnlyLaterOnesHaveAnOldTime(t *testing.T) {
	t.Parallel()
	o, pass := agingOptions(0, map[string]time.Duration{"metrics": time.Hour})
	s := storetest.Create(t, t.TempDir(), o)
	addKeyed(t, s, "metrics", 0, 4)
	pass(50 * time.Hour)
	addKeyed(t, s, "metrics", 4, 1)
	pass(-50 * time.Hour)
	addKeyed(t, s, "metrics", 5, 20)
	pass(50 * time.Hour)
	retain(t, s)
	hasBounds(t, s, "metrics", 0, 4, 25)
	must(t, s.Trim(t.Context(), "metrics", 0, 5))
	if off, err := s.OffsetByTime(t.Context(), "metrics", 0, s.Now().UnixMilli(), 0); off != 25 || err != nil {
		t.Errorf("the first message of the present is %d: %v", off, err)
	}
}

func TestNoTopicExpiresByADoubtfulClock(t *testing.T) {
	t.Parallel()
	o, pass := agingOptions(0, map[string]time.Duration{"metrics": time.Hour})
	s := storetest.Create(t, t.TempDir(), o)
	addKeyed(t, s, "metrics", 0, 5)
	pass(2 * 365 * 24 * time.Hour)
	retain(t, s)
	shows(t, s, "metrics", 0, 5)
	if len(s.Stats().Conditions) != 1 || s.Stats().Conditions[0].Name != warmlog.ClockDoubtful {
		t.Errorf("conditions: %v", s.Stats().Conditions)
	}
}

func TestTopicOutlivesTheStore(t *testing.T) {
	t.Parallel()
	o, pass := agingOptions(time.Hour, map[string]time.Duration{"audit": 10 * time.Hour})
	s := storetest.Create(t, t.TempDir(), o)
	o.Role = getmessage.Slave
	slave := storetest.Create(t, t.TempDir(), o)
	addKeyed(t, s, "orders", 0, 50)
	addKeyed(t, s, "audit", 0, 1)
	addKeyed(t, s, "orders", 50, 100)
	replicate(t, slave, s, s.Stats().Written)
	pass(2 * time.Hour)
	addKeyed(t, s, "orders", 150, 3)
	for _, node := range []*warmlog.Store{s, slave} {
		if begin := retain(t, node); begin != trimSegment || node.Stats().KeptBy != "audit" {
			t.Fatalf("the log begins at %d, kept by %q", begin, node.Stats().KeptBy)
		}
		if node == s {
			replicate(t, slave, s, s.Stats().Written)
		}
		shows(t, node, "audit", 0, 1)
		shows(t, node, "orders", 150, 153)
		must(t, node.Health())
	}
	pass(9 * time.Hour)
	for _, node := range []*warmlog.Store{slave, s} { // the slave first: it needs no record of its master for that
		if begin := retain(t, node); begin <= trimSegment {
			t.Errorf("the log begins at %d", begin)
		}
		shows(t, node, "audit", 1, 1)
	}
}

func TestLimitOfSizeComesBeforeTheAgeOfATopic(t *testing.T) {
	t.Parallel()
	o, pass := agingOptions(time.Hour, map[string]time.Duration{"audit": 0})
	s := storetest.Create(t, t.TempDir(), o)
	addKeyed(t, s, "audit", 0, 200)
	pass(300 * 24 * time.Hour)
	if begin := retain(t, s); begin != 0 {
		t.Fatalf("a topic without a limit has lost the log below %d", begin)
	}
	limits := s.Retention()
	limits.MaxBytes = 2 * trimSegment
	must(t, s.SetRetention(limits))
	if retain(t, s); len(s.Segments()) > 4 {
		t.Errorf("%d segments are left", len(s.Segments()))
	}
}

func TestAgesOfTopicsAreCopiedAndChecked(t *testing.T) {
	t.Parallel()
	ages := map[string]time.Duration{"metrics": 5 * time.Hour}
	o, pass := agingOptions(0, ages)
	s := storetest.Create(t, t.TempDir(), o)
	addKeyed(t, s, "metrics", 0, 5)
	pass(2 * time.Hour)
	ages["metrics"] = time.Hour
	s.Retention().TopicMaxAge["metrics"] = time.Hour
	retain(t, s)
	shows(t, s, "metrics", 0, 5)
	must(t, s.SetRetention(warmlog.Retention{TopicMaxAge: ages}))
	clear(ages)
	retain(t, s)
	shows(t, s, "metrics", 5, 5)

	for topic, age := range map[string]time.Duration{
		"orders": -1, "no unit": 7, "": time.Hour, "a/b": time.Hour,
		warmlog.JournalTopic: time.Hour, message.ScheduleTopic: time.Hour,
	} {
		o.Retention.TopicMaxAge = map[string]time.Duration{topic: age}
		_, atOpen := warmlog.Open(t.TempDir(), o)
		for _, err := range []error{atOpen, s.SetRetention(o.Retention)} {
			if err == nil || !strings.Contains(err.Error(), `TopicMaxAge["`+topic+`"]`) {
				t.Errorf("%q with %v: %v", topic, age, err)
			}
		}
	}
}

// Retention has seen the queue empty, and must not rely on that.
func TestMessagesExpireAfterTheirTrimWasTruncated(t *testing.T) {
	t.Parallel()
	o, pass := agingOptions(0, map[string]time.Duration{"metrics": time.Hour})
	ctx, s := t.Context(), storetest.Create(t, t.TempDir(), o)
	addKeyed(t, s, "metrics", 0, 3)
	kept := s.Stats().Written
	must(t, s.Trim(ctx, "metrics", 0, 3))
	retain(t, s)
	must(t, s.SetRole(ctx, getmessage.Slave))
	must(t, parts.Of(s).Truncate(ctx, kept))
	must(t, s.SetRole(ctx, getmessage.Master))
	shows(t, s, "metrics", 0, 3)
	for range 61 {
		pass(time.Minute)
		retain(t, s)
	}
	shows(t, s, "metrics", 3, 3)
}
