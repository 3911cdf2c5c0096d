package takeover

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

func TestWaitingTimersAreDeliveredOnce(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		write func(*rocketMQ)
		want  string
	}{
		"in the order of times and calls": {func(r *rocketMQ) {
			r.timer("c", 2*hour)
			r.timer("b", hour)
			r.timer("a", hour)
		}, "b a c"},
		"rolled": {func(r *rocketMQ) { r.roll(r.roll(r.timer("a", hour), 1), 2) }, "a"},
		"rolled and delivered": {func(r *rocketMQ) {
			r.deliver(r.roll(r.timer("a", 1), 1))
			r.timer("b", 1)
		}, "b"},
		"equal messages": {func(r *rocketMQ) {
			r.timer("a", 1)
			r.timer("a", 1)
			r.deliver(r.timer("a", 1))
		}, "a a"},
		"recalled": {func(r *rocketMQ) {
			r.recall(r.timer("a", hour), "Timers+a")
			r.recall(r.timer("b", hour), "b")
			r.recall(r.timer("c", hour), "Other+c")
			r.timer("a", 2*hour)
		}, "c a"},
		"long before the checkpoint": {func(r *rocketMQ) {
			r.timer("skipped by RocketMQ", 1)
			late := r.timer("late", 2*hour)
			r.timer("waiting", 9*hour)
			r.pass(hour)
			r.pass(hour)
			r.deliver(late)
			r.checkpoint()
		}, "waiting"},
		"the log lacks a delivery that the checkpoint covers": {func(r *rocketMQ) {
			r.timer("a", 1000)
			r.pass(5000)
			r.checkpoint()
		}, "a"},
		"due, but not yet in the wheel": {func(r *rocketMQ) {
			r.timer("a", 1)
			r.pass(hour)
			r.pass(hour)
			r.checkpoint()
			r.config("timercheck",
				string(storetest.ReadAt(r.t, configFile(r.paths, "timercheck"), 0, 8))+string(make([]byte, 24)))
		}, "a"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRocketMQ(t)
			row.write(r)
			r.accept(0)
			scheduler := r.lead()
			r.clock.Add(10 * hour)
			want(t, "delivered", r.delivered(scheduler), row.want)
		})
	}
}

func TestImportedTimersAreNotEarly(t *testing.T) {
	t.Parallel()
	r := newRocketMQ(t)
	timer := message.Message{Topic: "Timers", Body: []byte("x")}
	r.wait(timer, 1000, propDeliverAt, r.now()+1300)
	r.wait(timer, 1000, propDelayMillis, 1600)
	r.wait(timer, 1000, propDelaySeconds, 2)
	r.accept(0)
	scheduler := r.lead()
	for _, step := range []struct {
		ms   int64
		want string
	}{{1299, ""}, {1, "x"}, {299, "x"}, {1, "x x"}, {399, "x x"}, {1, "x x x"}} {
		r.clock.Add(step.ms)
		want(t, fmt.Sprint("at ", r.now()-began), r.delivered(scheduler), step.want)
	}
}

func TestOpenPopsBecomeLeases(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		write      func(*rocketMQ)
		saved      int64
		now, later string
	}{
		"acknowledged in part": {write: func(r *rocketMQ) {
			pop := r.pop(0, 6)
			r.ack(pop, 1)
			r.ack(pop, 3, 4)
			r.progress(6, -1)
		}, now: "6 7", later: "0+ 2+ 5+"},
		"filtered": {write: func(r *rocketMQ) {
			r.revive(tagPop,
				reviveRecord{Start: 1, Count: 3, Steps: []int64{0, 2, 5}, AckedBits: 2,
					PopTime: r.now(), Invisible: hour})
			r.progress(8, -1)
		}, later: "1+ 6+"},
		"the copy of a pop without those of its acknowledgements": {write: func(r *rocketMQ) {
			pop := r.pop(0, 2)
			r.ack(pop, 0, 1)
			r.roll(pop, 1)
			r.deliver(pop)
			r.pop(2, 1)
			r.progress(8, -1)
		}, later: "2+"},
		"moved to the retry topic": {write: func(r *rocketMQ) {
			r.deliver(r.pop(0, 2))
			r.deliver(r.pop(2, 1))
			r.progress(8, 0)
		}, later: "2+"},
		"only in the revive topic": {write: func(r *rocketMQ) {
			pop := r.pop(0, 2)
			ack := r.ack(pop, 1)
			r.pass(hour)
			r.deliver(pop)
			r.deliver(ack)
			r.pass(hour)
			r.pass(hour)
			r.checkpoint()
			r.progress(8, -1)
		}, now: "0+"},
		"above the saved progress": {write: func(r *rocketMQ) {
			r.ack(r.pop(2, 2), 2, 3)
			r.ack(r.pop(4, 2), 5)
			r.progress(2, -1)
		}, saved: began, now: "6 7", later: "4+"},
		"without saved progress": {write: func(r *rocketMQ) { r.ack(r.pop(5, 2), 5) }, saved: 1, now: "7", later: "6+"},
		"before a reset": {write: func(r *rocketMQ) {
			r.ack(r.pop(5, 3), 5, 6)
			r.progress(5, -1)
		}, saved: began + hour, now: "5 6 7"},
		"ordered": {write: func(r *rocketMQ) {
			r.config("consumerOrderInfo.json",
				fmt.Sprintf(`{"table":{"Jobs@G":{0:{"cm":5,"i":%d,"o":[3,1,2,3],"oc":{4:1},"popTime":%d}}}}`,
					hour, r.now()))
			r.progress(4, -1)
		}, now: "7", later: "4++ 6+"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRocketMQ(t)
			row.write(r)
			r.accept(row.saved)
			scheduler := r.lead()
			want(t, "available at once", r.take(scheduler), row.now)
			r.clock.Add(hour)
			want(t, "available later", r.take(scheduler), row.later)
		})
	}
}

// leaveWork writes three timers and two open pops.
func leaveWork(r *rocketMQ) {
	a := r.timer("a", hour)
	r.timer("b", hour)
	r.ack(r.pop(0, 3), 1)
	r.timer("c", hour)
	r.roll(a, 1)
	r.progress(8, -1)
	r.accept(0)
}

// A kill, a power cut or a fail-over leaves any prefix of the import in the log. The next master can be the same
// broker, with its takeover at either stage, or a slave that has only the log.
func TestImportContinuesAfterEachRecord(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	first := newRocketMQ(t)
	leaveWork(first)
	accepted := layout.ReadTakeover(first.paths)
	first.lead()
	var cuts []int64
	for v, err := range first.store.Records(t.Context(), accepted.End) {
		storetest.Must(t, err)
		cuts = append(cuts, v.PhysicalOffset())
	}
	cuts = append(cuts, parts.Of(first.store).Ends().Written)
	storetest.Must(t, first.store.Close())
	for i, cut := range cuts {
		for _, stage := range []layout.Stage{layout.Accepted, layout.Imported, layout.NoTakeover} {
			if i < 2 && stage == layout.NoTakeover { // nothing tells this log from one that 0.2 has served
				continue
			}
			t.Run(fmt.Sprintf("%d records, stage %d", i, stage), func(t *testing.T) {
				t.Parallel()
				r := &rocketMQ{t: t, paths: layout.Store(t.TempDir())}
				r.clock.Store(first.now())
				storetest.Must(t, os.CopyFS(string(r.paths), os.DirFS(string(first.paths))))
				switch stage {
				case layout.Accepted:
					storetest.Must(t, layout.WriteTakeover(r.paths, accepted))
				case layout.NoTakeover:
					storetest.Must(t, os.Remove(r.paths.Takeover()))
				}
				r.open()
				storetest.Must(t, r.store.SetRole(t.Context(), getmessage.Slave))
				storetest.Must(t, parts.Of(r.store).Truncate(t.Context(), cut))
				storetest.Must(t, r.store.SetRole(t.Context(), getmessage.Master))
				scheduler := r.lead()
				r.clock.Add(hour)
				want(t, "timers", r.delivered(scheduler), "b c a")
				want(t, "pops", r.take(scheduler), "0+ 2+")
				want(t, "status", string(r.survey().Status), "imported")
			})
		}
	}
}

func TestRepeatedImportRepeatsNothing(t *testing.T) {
	t.Parallel()
	r := newRocketMQ(t)
	leaveWork(r)
	scheduler := r.lead()
	r.clock.Add(hour)
	want(t, "timers", r.delivered(scheduler), "b c a")
	want(t, "pops", r.take(scheduler), "0+ 2+")
	storetest.Must(t, scheduler.Close())
	r.accept(0)
	scheduler = r.lead()
	r.clock.Add(hour)
	want(t, "timers", r.delivered(scheduler), "b c a")
	want(t, "pops", r.take(scheduler), "")
}

// RocketMQ has the store again for a while, and works on the imported timers and pops.
func TestSecondTakeover(t *testing.T) {
	t.Parallel()
	r := newRocketMQ(t)
	delivered, recalled, rolled := r.timer("delivered", 1000), r.timer("recalled", hour), r.timer("rolled", hour)
	r.timer("kept", hour)
	pop := r.pop(0, 3)
	r.progress(3, -1)
	r.accept(0)
	scheduler := r.lead()
	_, err := scheduler.At(t.Context(), &message.Message{Topic: "Timers", Body: []byte("own")},
		time.UnixMilli(r.now()+hour))
	storetest.Must(t, errors.Join(err, scheduler.Close()))

	r.deliver(delivered)
	r.recall(recalled, "Timers+recalled")
	r.roll(rolled, 1)
	r.timer("new", hour)
	r.ack(pop, 1)
	r.ack(r.pop(3, 3), 3, 4)
	r.progress(6, -1)
	r.accept(0)
	want(t, "survey", fmt.Sprint(r.survey().Work), "{1 1 0}")
	scheduler = r.lead()
	want(t, "available at once", r.take(scheduler), "6 7")
	r.clock.Add(hour)
	want(t, "timers", r.delivered(scheduler), "rolled kept new own")
	want(t, "pops", r.take(scheduler), "0+ 2+ 5+")
}

func TestRetentionAndRequestsWaitForTheImport(t *testing.T) {
	t.Parallel()
	r := newRocketMQ(t)
	r.timer("a", 9*hour)
	for range 4 {
		r.pass(hour)
	}
	r.accept(0)
	scheduler, importer := r.start()
	storetest.Must(t, r.store.SetRetention(warmlog.Retention{MaxAge: time.Hour, Interval: time.Hour}))
	oldest := func() int64 {
		_, err := r.store.Retain(t.Context())
		storetest.Must(t, err)
		return r.store.Stats().Min
	}
	if err := importer.Await(t.Context(), 0); oldest() != 0 || !errors.Is(err, ErrImporting) {
		t.Errorf("before the import the log begins at %d, and requests get %v", oldest(), err)
	}
	waitfor.Return(t, "the import", func() { importer.Lead(t.Context()) })
	if err := importer.Await(t.Context(), 0); oldest() == 0 || err != nil {
		t.Errorf("after the import the log begins at %d, and requests get %v", oldest(), err)
	}
	r.clock.Add(9 * hour)
	want(t, "timers", r.delivered(scheduler), "a")
}

func TestScanIsBounded(t *testing.T) {
	t.Parallel()
	r := newRocketMQ(t)
	for i := range int64(8) {
		r.deliver(r.timer("delivered", 1))
		r.ack(r.pop(i, 1), i)
	}
	for i := range int64(3) {
		r.timer(fmt.Sprint(i), hour)
		r.pop(i, 1)
	}
	r.accept(0)
	tables := loadTables(r.paths)
	s := &scan{store: r.store, tables: tables, timers: newTimerSet(2), pops: newPopSet(2, tables, 0)}
	storetest.Must(t, s.readWheel(t.Context()))
	if len(s.timers.waiting) != 2 || len(s.pops.open) != 2 || s.timers.dropped != 1 || s.pops.dropped != 1 {
		t.Errorf("timers %+v, pops %+v", s.timers, s.pops)
	}
	if got := s.obstacles(3, 10); len(got) != 2 {
		t.Errorf("obstacles: %v", got)
	}
}

func TestUnreadableWorkIsReported(t *testing.T) {
	t.Parallel()
	r := newRocketMQ(t)
	r.wait(message.Message{Topic: reviveTopic, Tags: tagPop, Body: []byte("{")}, hour)
	r.append(message.Message{Topic: WheelTopic})
	r.timer("a", 1)
	r.accept(0)
	if got := r.survey().Obstacles; len(got) != 1 || got[0].Count != 2 {
		t.Errorf("obstacles: %v", got)
	}
	scheduler := r.lead()
	r.clock.Add(hour)
	want(t, "timers", r.delivered(scheduler), "a")
	if r.store.Health() == nil {
		t.Error("the loss is not reported")
	}
}

func TestRetryTopicsBelongToTheirGroups(t *testing.T) {
	t.Parallel()
	r := newRocketMQ(t)
	r.config("topics.json", `{"topicConfigTable":{"c":{},"b_c":{},"d":{},"e":{}}}`)
	r.config("subscriptionGroup.json", `{"subscriptionGroupTable":{"a":{},"a_b":{},"a_d":{},"a_e":{}}}`)
	r.config("consumerOffset.json", `{"offsetTable":{"%RETRY%a_e@a":{0:0}}}`)
	tables := loadTables(r.paths)
	for topic, groups := range map[string]string{
		"%RETRY%a_b+c": "[a_b]", "%RETRY%a_b_c": "[a a_b]", "%RETRY%a_d": "[]", "%RETRY%a_e": "[a]", "a_c": "[]",
	} {
		want(t, topic, fmt.Sprint(tables.retryGroups(topic)), groups)
	}
}

func TestPopsOfAnotherBrokerNameDoNotConcernTheQueuesOfThisOne(t *testing.T) {
	t.Parallel()
	r := newRocketMQ(t)
	r.progress(0, -1)
	saved := r.now()
	r.clock.Add(1)
	pop := func(broker string, start int64) message.Message {
		return r.revive(tagPop, reviveRecord{Broker: broker, Start: start, Count: 2, PopTime: r.now(), Invisible: hour})
	}
	obstacles := func() (pops int64) {
		r.accept(saved)
		s, err := InspectFor(t.Context(), r.store, "broker-a", 0)
		storetest.Must(t, err)
		for _, o := range s.Obstacles {
			pops += o.Count
		}
		return pops
	}
	r.ack(pop("broker-a", 0), 0)
	r.ack(pop("broker-b", 0), 0, 1)
	open := pop("broker-b", 2)
	if n := obstacles(); n != 1 {
		t.Errorf("the survey reports %d pops that this broker cannot continue, want 1", n)
	}
	r.ack(open, 2, 3)
	if n := obstacles(); n != 0 {
		t.Errorf("the survey reports %d acknowledged pops", n)
	}
	scheduler := r.lead()
	r.clock.Add(2 * hour)
	want(t, "popped", r.take(scheduler), "1+ 2 3 4 5 6 7")
}
