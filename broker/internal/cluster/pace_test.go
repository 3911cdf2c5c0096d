package cluster

import (
	"fmt"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func TestChangesOfLargeTablesAreRegisteredAloneAndSentLater(t *testing.T) {
	master := start(t, 0, nil)
	slave := start(t, 1, master)
	create := func(topic string) {
		_, err := master.o.Tables.EnsureTopic(topic, 1)
		storetest.Must(t, err)
	}
	hasTopic := func(topic string) func() bool {
		return func() bool {
			_, exists := slave.o.Tables.Topic(topic)
			return exists
		}
	}
	for i := range 1000 {
		create(fmt.Sprint("T", i))
	}
	waitfor.True(t, "the topics at the slave", hasTopic("T999"))
	postponeUntil := func(due time.Time) (was time.Time) {
		master.sending.Lock()
		defer master.sending.Unlock()
		was, master.configsPace.due = master.configsPace.due, due
		return was
	}
	if postponeUntil(time.Now().Add(time.Hour)).IsZero() {
		t.Error("large tables are sent without a pause")
	}

	last := master.registration()
	create("New")
	if r := master.registrationSince(last); r == nil || len(r.Topics) != 1 || r.Version == last.Version {
		t.Errorf("the registration after one new topic is %+v", r)
	}
	if r := slave.registrationSince(slave.registration()); r != nil {
		t.Errorf("a slave registers changes: %+v", r)
	}
	master.sendDueTables()
	if !master.hasPostponed() {
		t.Error("the tables were sent before they were due")
	}
	postponeUntil(time.Now())
	waitfor.True(t, "the postponed topic at the slave", hasTopic("New"))
}
