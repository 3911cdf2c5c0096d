package takeover

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/schedule"
)

const (
	reviveTopic = RevivePrefix + "cluster"
	segmentSize = 16 << 10
	hour        = 3_600_000
	// began is the time at which each store begins, in ms since 1970.
	began = 1_700_000_000_000
)

// rocketMQ writes the records and files of a RocketMQ broker with the group G and the topics Jobs and Timers.
type rocketMQ struct {
	t     *testing.T
	paths layout.Store
	store *warmlog.Store
	clock atomic.Int64
}

func newRocketMQ(t *testing.T) *rocketMQ {
	r := &rocketMQ{t: t, paths: layout.Store(t.TempDir())}
	r.clock.Store(began)
	r.config("topics.json", `{"topicConfigTable":{"Jobs":{},"Timers":{},"%RETRY%G_Jobs":{}}}`)
	r.config("subscriptionGroup.json", `{"subscriptionGroupTable":{"G":{}}}`)
	r.open()
	for i := range 8 {
		r.append(message.Message{Topic: "Jobs", Body: fmt.Append(nil, i)})
	}
	r.clock.Add(1)
	return r
}

func (r *rocketMQ) now() int64 { return r.clock.Load() }

func (r *rocketMQ) open() {
	store, err := warmlog.Open(string(r.paths), warmlog.Options{
		SegmentSize: segmentSize, QueueFileSize: 2000, NoIndex: true,
		Clock: func() time.Time { return time.UnixMilli(r.now()) },
	})
	storetest.Must(r.t, err)
	r.store = store
	r.t.Cleanup(func() { _ = store.Close() })
}

func (r *rocketMQ) config(name, text string) {
	storetest.Must(r.t, os.MkdirAll(r.paths.Config(), 0o755))
	storetest.Must(r.t, os.WriteFile(configFile(r.paths, name), []byte(text), 0o644))
}

// progress saves the progress in Jobs, and the last record that was revived.
func (r *rocketMQ) progress(jobs, revived int) {
	r.config("consumerOffset.json",
		fmt.Sprintf(`{"offsetTable":{"Jobs@G":{0:%d},"%s@%s":{0:%d}}}`, jobs, reviveTopic, reviveGroup, revived))
}

// checkpoint records that all timer messages are delivered that are due by now.
func (r *rocketMQ) checkpoint() {
	storetest.Must(r.t, r.store.Dispatch(r.t.Context()))
	_, end, err := bounds(r.t.Context(), r.store, WheelTopic, 0)
	storetest.Must(r.t, err)
	b, err := binary.Append(nil, binary.BigEndian, []int64{r.now(), 0, end, end})
	storetest.Must(r.t, err)
	r.config("timercheck", string(b))
}

func (r *rocketMQ) append(m message.Message, properties ...any) message.Message {
	m.Properties = slices.Clone(m.Properties)
	for pair := range slices.Chunk(properties, 2) {
		p := message.Property{Name: fmt.Sprint(pair[0]), Value: fmt.Sprint(pair[1])}
		isOld := func(old message.Property) bool { return old.Name == p.Name }
		m.Properties = append(slices.DeleteFunc(m.Properties, isOld), p)
	}
	if m.BornTimestamp == 0 {
		m.BornTimestamp = r.now()
	}
	_, err := r.store.Append(r.t.Context(), &m)
	storetest.Must(r.t, err)
	return m
}

// wait appends a message that waits for its topic.
func (r *rocketMQ) wait(m message.Message, delay int64, properties ...any) message.Message {
	properties = append(properties, "REAL_TOPIC", m.Topic, "REAL_QID", 0, propDue, r.now()+delay)
	m.Topic = WheelTopic
	return r.append(m, properties...)
}

func (r *rocketMQ) timer(body string, delay int64) message.Message {
	return r.wait(message.Message{Topic: "Timers", Body: []byte(body)}, delay, "UNIQ_KEY", body)
}

func (r *rocketMQ) roll(m message.Message, times int) message.Message {
	return r.append(m, propRolls, times, propDequeued, r.now())
}

func (r *rocketMQ) deliver(m message.Message) {
	i := slices.IndexFunc(m.Properties, func(p message.Property) bool { return p.Name == "REAL_TOPIC" })
	m.Topic = m.Properties[i].Value
	r.append(m, propDequeued, r.now())
}

func (r *rocketMQ) recall(m message.Message, key string) { r.append(m, propRecall, key) }

// revive appends a pop or an acknowledgement of Jobs, which waits for an hour.
func (r *rocketMQ) revive(tag string, record reviveRecord) message.Message {
	record.Group, record.Topic = "G", "Jobs"
	body, err := json.Marshal(record)
	storetest.Must(r.t, err)
	return r.wait(message.Message{Topic: reviveTopic, Body: body, Tags: tag}, record.PopTime+hour-r.now())
}

func (r *rocketMQ) pop(start int64, n int8) message.Message {
	return r.revive(tagPop, reviveRecord{Start: start, Count: n, PopTime: r.now(), Invisible: hour})
}

func (r *rocketMQ) ack(pop message.Message, offsets ...int64) message.Message {
	var record reviveRecord
	storetest.Must(r.t, json.Unmarshal(pop.Body, &record))
	if record.Acked, record.BatchAcked = offsets[0], offsets; len(offsets) > 1 {
		return r.revive(tagBatchAck, record)
	}
	return r.revive(tagAck, record)
}

// pass lets time pass, and begins a segment.
func (r *rocketMQ) pass(ms int64) {
	r.clock.Add(ms)
	for range 2 {
		r.append(message.Message{Topic: "Filler", Body: make([]byte, segmentSize*2/3)})
	}
}

// accept does what a broker does when it opens the store after RocketMQ.
func (r *rocketMQ) accept(progressSaved int64) {
	storetest.Must(r.t, r.store.Dispatch(r.t.Context()))
	mark := layout.Takeover{Stage: layout.Accepted, End: parts.Of(r.store).Ends().Written, ProgressSaved: progressSaved}
	storetest.Must(r.t, layout.WriteTakeover(r.paths, mark))
}

func (r *rocketMQ) survey() *Survey {
	s, err := Inspect(r.t.Context(), r.store, 0)
	storetest.Must(r.t, err)
	return s
}

// tables returns the saved tables, for the broker name broker-a.
func (r *rocketMQ) tables() Tables {
	t := loadTables(r.paths)
	t.Broker = "broker-a"
	return t
}

// start opens the scheduler and the importer of a master.
func (r *rocketMQ) start() (*schedule.Scheduler, *Importer) {
	scheduler, err := schedule.Open(r.store, schedule.Options{})
	storetest.Must(r.t, err)
	return scheduler, NewImporter(Options{
		Scheduler: scheduler, Tables: r.tables,
		Logger: slog.New(slog.DiscardHandler),
	})
}

// lead runs an import, and returns the scheduler.
func (r *rocketMQ) lead() *schedule.Scheduler {
	scheduler, importer := r.start()
	waitfor.Return(r.t, "the import", func() { importer.Lead(r.t.Context()) })
	return scheduler
}

// take leases all available messages of Jobs, and returns them with a + for each earlier attempt.
func (r *rocketMQ) take(scheduler *schedule.Scheduler) string {
	g, err := group.Open(scheduler, "G", group.Options{})
	storetest.Must(r.t, err)
	committed, _ := loadTables(r.paths).Progress.Offset("Jobs", "G", 0)
	var got []string
	var batch group.Batch
	defer batch.Release()
	for {
		storetest.Must(r.t, g.TakeFrom(r.t.Context(), group.Request{Topic: "Jobs", Start: committed}, &batch))
		if len(batch.Leases) == 0 {
			slices.Sort(got)
			return strings.Join(got, " ")
		}
		for _, l := range batch.Leases {
			got = append(got, fmt.Sprint(l.Offset)+strings.Repeat("+", l.Attempt-1))
		}
		storetest.Must(r.t, g.Ack(r.t.Context(), batch.Leases...))
	}
}

// delivered returns the bodies that the scheduler has appended to Timers.
func (r *rocketMQ) delivered(scheduler *schedule.Scheduler) string {
	scheduler.Wake()
	var got []string
	for v, err := range r.store.Records(r.t.Context(), 0) {
		storetest.Must(r.t, err)
		if string(v.Topic()) == "Timers" && v.Property("DELAYED_FROM") != nil {
			got = append(got, string(v.Body()))
		}
	}
	return strings.Join(got, " ")
}

func want(t *testing.T, what, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s: %q, want %q", what, got, want)
	}
}
