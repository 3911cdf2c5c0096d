package group

import (
	"errors"
	"reflect"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/schedule"
)

func TestEachFieldOfARequestReachesTheWorkQueue(t *testing.T) {
	r := Request{
		Topic: "jobs", QueueID: 1, Max: 2, AckWait: 3, Filter: new(struct{ getmessage.Filter }), Start: 4,
		MustExist: true, Holder: "ann", Ordered: true, MaxAttempts: 5,
	}
	inner := reflect.ValueOf(r.inner())
	for field, value := range reflect.ValueOf(r).Fields() {
		if got := inner.FieldByName(field.Name); value.IsZero() || !got.Equal(value) {
			t.Errorf("%s is %v in the request, and %v in the work queue", field.Name, value, got)
		}
	}
}

func TestOpenRefusesAClosedScheduler(t *testing.T) {
	scheduler, err := schedule.Open(storetest.Create(t, t.TempDir(), warmlog.Options{}), schedule.Options{})
	storetest.Must(t, err)
	storetest.Must(t, scheduler.Close())
	if _, err := Open(scheduler, "workers", Options{}); !errors.Is(err, warmlog.ErrClosed) {
		t.Errorf("Open returns %v, want %v", err, warmlog.ErrClosed)
	}
}
