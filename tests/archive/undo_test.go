package archive_test

import (
	"errors"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/bubble"
)

// expireByMistake lets the archived messages expire. The store then runs with the wrong age, and a long grace.
func (r *rig) expireByMistake() {
	r.options.Archive.Grace = 2 * time.Minute
	time.Sleep(10 * time.Second)
	r.restartWithAge(5 * time.Second)
	if got := r.pull("a"); got.lost < 100 {
		r.t.Fatalf("a reader gets %+v", got)
	}
}

func TestRightAgeBringsBackOnlyWhatTheWrongOneHasRemoved(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := newRig(t, func(o *warmlog.Options) { o.Retention.TopicMaxAge = map[string]time.Duration{"audit": 0} })
		r.add(200, "a", "trimmed", "deleted", "renewed", "aged", "audit")
		must(t, r.Trim(t.Context(), "trimmed", 0, 20))
		r.settle()
		r.expireByMistake()
		must(t, errors.Join(r.Trim(t.Context(), "trimmed", 0, 50), r.DeleteTopic(t.Context(), "deleted"),
			r.DeleteTopic(t.Context(), "renewed")))
		r.options.Retention.TopicMaxAge["aged"] = time.Second
		must(t, r.SetRetention(r.options.Retention))
		for range 3 { // these expire, too, and push the records of the removals out of the log
			r.add(100, "a", "renewed", "audit")
			r.settle()
			time.Sleep(15 * time.Second)
		}

		delete(r.options.Retention.TopicMaxAge, "aged")
		r.restartWithAge(0)
		for range 2 {
			r.expect("a", pulled{messages: 500})
			r.expect("audit", pulled{messages: 500})
			r.expect("renewed", pulled{messages: 300})
			r.expect("trimmed", pulled{messages: 150, lost: 50})
			r.expect("aged", pulled{lost: 200})
			r.expect("deleted", pulled{})
			r.rest(1)
		}
		r.awaitSwept()
		must(t, errors.Join(verify(t, r.bucket)...))
	})
}

func TestLongerAgeBringsBackOnlyYoungerMessages(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := newRig(t).fill()
		time.Sleep(time.Minute)
		r.fill().expireByMistake()
		r.restartWithAge(time.Minute)
		r.expect("a", pulled{messages: 200, lost: 200})
		r.restartWithAge(time.Hour)
		r.expect("a", pulled{messages: 400})
	})
}

func TestWrongAgeCanBeCorrectedForAsLongAsTheStoreIsStopped(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := newRig(t).fill()
		r.expireByMistake()
		must(t, r.Close())
		time.Sleep(week)
		r.options.Archive.MaxAge = 2 * week
		r.open()
		r.settle()
		r.expect("a", pulled{messages: 200})
	})
}

func TestExpiredBytesLeaveAfterOneGraceAndDoNotReturn(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := newRig(t)
		secret := r.addSecret("secret")
		r.fill().expireByMistake()
		backup, want := r.backup(), r.pull("a")
		if time.Sleep(r.options.Archive.Grace - time.Second); !r.bucketHas(secret) {
			t.Fatal("the message has left before the grace has passed")
		}
		if time.Sleep(r.options.Archive.Grace / 2); r.bucketHas(secret) || r.cause(warmlog.ArchiveExpired) != nil {
			t.Errorf("the message is still in the bucket, or the condition is %v", r.cause(warmlog.ArchiveExpired))
		}
		r.restartWithAge(0)
		r.expect("a", want)
		backup.options.Archive.MaxAge = 0
		backup.open()
		backup.settle()
		backup.expect("a", want)
	})
}

func TestOrdinaryExpiryGivesNoWarning(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := newRig(t, func(o *warmlog.Options) { o.Archive.MaxAge = time.Minute })
		for range 12 {
			r.add(100, "a")
			time.Sleep(10 * time.Second)
			r.reopen()
			r.settle()
			if cause := r.cause(warmlog.ArchiveExpired); cause != nil {
				t.Fatal(cause)
			}
		}
		if got := r.pull("a"); got.lost < 500 {
			t.Errorf("a reader gets %+v", got)
		}
	})
}
