package broker_test

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

const halfTopic, markTopic = "RMQ_SYS_TRANS_HALF_TOPIC", "RMQ_SYS_TRANS_OP_HALF_TOPIC"

// quickChecks checks transactions at once, and does not abandon them.
var quickChecks = broker.TransactionOptions{Timeout: time.Millisecond, CheckInterval: 10 * time.Millisecond, MaxChecks: 1 << 30}

// half begins a transaction for Orders/0 whose key is its body. It returns the fields that name it.
func (c client) half(body string, props ...string) []any {
	c.t.Helper()
	a := c.send("Orders", 0, body, append(props, "TRAN_MSG", "true", "PGROUP", "shop", "UNIQ_KEY", body)...)
	wantCode(c.t, a, remoting.Success)
	return []any{"producerGroup", "shop", "tranStateTableOffset", field(c.t, a, "queueOffset"),
		"commitLogOffset", offsetOf(c.t, a), "msgId", body}
}

func (c client) endHalf(half []any, result int32, changed ...any) *remoting.Command {
	return c.ask(remoting.EndTransaction, "", slices.Concat(half, []any{"commitOrRollback", result}, changed)...)
}

func wantCode(t testing.TB, a *remoting.Command, code int32) {
	t.Helper()
	if a.Code != code {
		t.Errorf("%+v, want code %d", a, code)
	}
}

// wantStored compares the sorted bodies in queue 0 of a topic.
func wantStored(t testing.TB, b *broker.Broker, topic string, want ...string) {
	t.Helper()
	var got []string
	for v, err := range b.Store().Messages(t.Context(), topic, 0, 0) {
		if !errors.Is(err, warmlog.ErrUnknownQueue) {
			must(t, err)
			got = append(got, string(v.Body()))
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("%s has %q, want %q", topic, got, want)
	}
}

// shopProducer connects the producer ann of the group shop, which handles the requests of the broker.
func shopProducer(t testing.TB, b *broker.Broker, handle func(*remoting.Request)) client {
	return shopProducerWith(t, b, remoting.Options{Handler: handle})
}

func shopProducerWith(t testing.TB, b *broker.Broker, o remoting.Options) client {
	c := client{t, brokertest.DialWith(t, b.Address(), o)}
	wantCode(t, c.ask(remoting.HeartBeat, `{"clientID":"ann","producerDataSet":[{"groupName":"shop"}]}`), remoting.Success)
	return c
}

// commitChecked commits all transactions that the broker checks, until none is open.
func commitChecked(t testing.TB, b *broker.Broker) {
	c := shopProducer(t, b, func(r *remoting.Request) {
		end := command(remoting.EndTransaction, "producerGroup", "shop", "commitOrRollback", message.SysFlagCommit)
		end.Fields = append(end.Fields, r.Fields...)
		_ = r.Conn().SendOneWay(end)
	})
	c.endHalf(c.half("last", "CHECK_IMMUNITY_TIME_IN_SECONDS", "3600"), message.SysFlagRollback) // the saved progress is below it
	c.awaitEnded(b)
}

// awaitEnded waits until the published progress is beyond all half messages.
func (c client) awaitEnded(b *broker.Broker) {
	end, err := b.Store().QueueEnd(c.t.Context(), halfTopic, 0)
	must(c.t, err)
	waitfor.Equal(c.t, "ended transactions", end, func() int64 {
		all, err := tables.ParseOffsets("answer", c.ask(remoting.GetAllConsumerOffset, "").Body)
		must(c.t, err)
		return all.Table[tables.KeyOf(halfTopic, "CID_RMQ_SYS_TRANS")][0]
	})
}

// steppedClock gives a store a clock that moves only by the returned function.
func steppedClock(o *broker.Options) (step func(time.Duration)) {
	var now atomic.Int64
	now.Store(time.Now().UnixNano())
	o.Store.Clock = func() time.Time { return time.Unix(0, now.Load()) }
	return func(d time.Duration) { now.Add(int64(d)) }
}

func TestFirstEndOfTransactionCounts(t *testing.T) {
	b := open(t, broker.Options{Transactions: quickChecks})
	c := connect(t, b)
	paid, failed := c.half("paid", "REAL_TOPIC", "Other"), c.half("failed")
	wantCode(t, c.endHalf(paid, 0), remoting.Success)
	for _, wrong := range [][]any{{"producerGroup", "other"}, {"msgId", "other"}, {"commitLogOffset", 1}, {"tranStateTableOffset", -1}, {"tranStateTableOffset", 2}} {
		wantCode(t, c.endHalf(paid, message.SysFlagCommit, wrong...), remoting.SystemError)
	}
	c.endHalf(failed, message.SysFlagRollback)
	c.endHalf(failed, message.SysFlagCommit)
	wantStored(t, b, "Orders")
	var commits sync.WaitGroup
	for range 8 {
		commits.Go(func() { wantCode(t, c.endHalf(paid, message.SysFlagCommit), remoting.Success) })
	}
	commits.Wait()
	wantStored(t, b, "Orders", "paid")
	wantStored(t, b, markTopic, "0", "1")

	late := c.half("late")
	wantCode(t, c.ask(remoting.DeleteTopicInBroker, "", "topic", "Orders"), remoting.Success)
	c.endHalf(late, message.SysFlagCommit)
	wantStored(t, b, "Orders")
}

func TestTransactionsWithoutResultAreAbandoned(t *testing.T) {
	o := broker.Options{Transactions: broker.TransactionOptions{Timeout: time.Millisecond, CheckInterval: time.Minute, MaxChecks: 2}}
	step := steppedClock(&o)
	b, checks := open(t, o), make(chan string, 10)
	c := shopProducer(t, b, func(r *remoting.Request) {
		v, err := message.Decode(r.Body)
		checks <- fmt.Sprintf("%s %s %s %v", v.Topic(), v.Body(), v.Property("TRANSACTION_CHECK_TIMES"), err)
	})
	patient := c.half("patient", "CHECK_IMMUNITY_TIME_IN_SECONDS", "3600")
	c.half("unknown", "CHECK_IMMUNITY_TIME_IN_SECONDS", "0")
	for _, want := range []string{"Orders unknown 1 <nil>", "Orders unknown 2 <nil>"} {
		if got := waitfor.Receive(t, "a check", checks); got != want {
			t.Errorf("check %s, want %s", got, want)
		}
		step(time.Minute)
	}
	c.endHalf(patient, message.SysFlagCommit)
	if c.awaitEnded(b); len(checks) > 0 {
		t.Error("another check:", <-checks)
	}
	wantStored(t, b, "TRANS_CHECK_MAX_TIME_TOPIC", "unknown")
	wantStored(t, b, "Orders", "patient")
}

func TestCorruptHalfMessageIsNotCommitted(t *testing.T) {
	b := open(t, broker.Options{Transactions: quickChecks})
	c := connect(t, b)
	c.half("corrupt")
	c.half("intact")
	const bodyOffset = 88 // of the first record
	segment, err := os.OpenFile(b.Store().Segments()[0].File, os.O_WRONLY, 0)
	must(t, err)
	_, err = segment.WriteAt([]byte("X"), bodyOffset)
	must(t, errors.Join(err, segment.Close()))
	commitChecked(t, b)
	wantStored(t, b, "Orders", "intact")
}

func TestOpenTransactionsAreLimited(t *testing.T) {
	o := broker.Options{Transactions: quickChecks}
	o.Transactions.MaxOpen = 2
	c := connect(t, open(t, o))
	c.awaitCode("a refusal", remoting.ServiceNotAvailable, func() *remoting.Command {
		return c.send("Orders", 0, "x", "TRAN_MSG", "true")
	})
	wantCode(t, c.send("Orders", 0, "plain"), remoting.Success)
}

// A crash or fail-over can end the log before any record of a commit, while the saved progress is beyond it.
func TestTransactionIsExactAtEachEndOfLog(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	dir := t.TempDir()
	b := begin(t, broker.Options{Dir: dir, Transactions: quickChecks})
	c := connect(t, b)
	c.endHalf(c.half("first"), message.SysFlagCommit)
	c.endHalf(c.half("second"), message.SysFlagCommit)
	c.awaitEnded(b)
	var ends []int64
	for v, err := range b.Store().Records(t.Context(), 0) {
		must(t, err)
		ends = append(ends, v.PhysicalOffset())
	}
	must(t, b.Close())
	for _, end := range ends[len(ends)-3:] { // journal record, message, mark
		o := broker.Options{Dir: t.TempDir(), Transactions: quickChecks}
		must(t, os.CopyFS(o.Dir+"/commitlog", os.DirFS(dir+"/commitlog")))
		must(t, os.CopyFS(o.Dir+"/config", os.DirFS(dir+"/config")))
		s, err := warmlog.Open(o.Dir, warmlog.Options{Role: getmessage.Slave, QueueFileSize: 20 * 1000})
		must(t, err)
		must(t, errors.Join(parts.Of(s).Truncate(t.Context(), end), s.Close()))
		b := open(t, o)
		commitChecked(t, b)
		wantStored(t, b, "Orders", "first", "second")
	}
}

func TestTransactionsAndTimersSurviveFailOver(t *testing.T) {
	master := begin(t, broker.Options{Transactions: quickChecks})
	o := broker.Options{ID: 1, Master: replication.At(master.Node().Address().String()), Transactions: quickChecks}
	hours := hourClock(&o)
	slave, c := open(t, o), connect(t, master)
	c.half("open")
	paid := c.half("paid")
	c.endHalf(paid, message.SysFlagCommit)
	c.endHalf(c.half("failed"), message.SysFlagRollback)
	c.send("Later", 0, "kept", "TIMER_DELAY_SEC", "3600")
	recalled := c.send("Later", 0, "recalled", "TIMER_DELAY_SEC", "3600")
	_, end := master.Store().Bounds() // checks keep extending the log
	waitfor.AtLeast(t, "the end of the copy", end, func() int64 {
		_, copied := slave.Store().Bounds()
		return copied
	})
	c = connect(t, slave)
	c.awaitTopic("Later")
	must(t, master.Close())
	must(t, slave.Promote(t.Context(), true))
	wantCode(t, c.endHalf(paid, message.SysFlagCommit), remoting.Success)
	wantCode(t, c.recall("Later", recalled), remoting.Success)
	hours.Add(2)
	slave.Scheduler().Wake()
	commitChecked(t, slave)
	wantStored(t, slave, "Orders", "open", "paid")
	wantStored(t, slave, "Later", "kept")
}

// rocketMQStore opens a store. write appends a record of a transaction as a RocketMQ broker does.
func rocketMQStore(t testing.TB, dir string) (s *warmlog.Store, write func(topic, body string, sysFlag int32, more ...message.Property)) {
	s, err := warmlog.Open(dir, warmlog.Options{SegmentSize: 1 << 20, QueueFileSize: 20 * 1000})
	must(t, err)
	return s, func(topic, body string, sysFlag int32, more ...message.Property) {
		_, err := s.Append(t.Context(), &message.Message{Topic: topic, Body: []byte(body), SysFlag: sysFlag, BornTimestamp: 1, Properties: append(more, []message.Property{
			{Name: "UNIQ_KEY", Value: body}, {Name: "PGROUP", Value: "shop"}, {Name: "REAL_TOPIC", Value: "Orders"}, {Name: "REAL_QID", Value: "0"},
		}...)})
		must(t, err)
	}
}

// A fail-over can lose all marks of this broker, but keep the progress that it has published since.
func TestInheritedTransactionSurvivesLostCommit(t *testing.T) {
	master, slave := t.TempDir(), t.TempDir()
	for _, dir := range []string{master, slave} {
		s, write := rocketMQStore(t, dir)
		write(halfTopic, "open", 0)
		write(halfTopic, "marked", 0)
		write(markTopic, "1", 0)
		must(t, s.Close())
	}
	b := begin(t, broker.Options{Dir: master, Transactions: quickChecks})
	c := connect(t, b)
	c.endHalf([]any{"producerGroup", "shop", "tranStateTableOffset", 0, "commitLogOffset", 0, "msgId", "open"}, message.SysFlagCommit)
	c.awaitEnded(b)
	must(t, b.Close())
	must(t, os.CopyFS(slave+"/config", os.DirFS(master+"/config")))
	b = open(t, broker.Options{Dir: slave, Transactions: quickChecks})
	commitChecked(t, b)
	wantStored(t, b, "Orders", "open")
}

// A killed RocketMQ broker leaves commits without marks, and several copies of a checked half message.
func TestTransactionsOfKilledRocketMQ(t *testing.T) {
	dir := t.TempDir()
	s, write := rocketMQStore(t, dir)
	for _, body := range []string{"below progress", "marked", "checked", "unmarked", "marked, too", "abandoned"} {
		write(halfTopic, body, 0)
	}
	checked := message.Property{Name: "TRANSACTION_CHECK_TIMES", Value: "1"}
	write(markTopic, "4,1,", 0)
	write(halfTopic, "checked", 0, checked)
	write("TRANS_CHECK_MAX_TIME_TOPIC", "abandoned", 0, checked)
	write("Orders", "unmarked", message.SysFlagCommit)
	must(t, errors.Join(s.Close(), os.MkdirAll(dir+"/config", 0o755)))
	must(t, os.WriteFile(dir+"/config/consumerOffset.json", []byte(`{"offsetTable":{"`+halfTopic+`@CID_RMQ_SYS_TRANS":{0:1}}}`), 0o644))
	b := open(t, broker.Options{Dir: dir, Transactions: quickChecks})
	commitChecked(t, b)
	wantStored(t, b, "Orders", "checked", "unmarked")
}

// A user without permission for the topic can join the producer group, but neither sees nor ends its transactions.
func TestTransactionsNeedPermission(t *testing.T) {
	b := open(t, secured(t, broker.Options{Transactions: quickChecks}))
	addUser(t, b, "eve")
	var checks [2]atomic.Int64
	var both [2]client
	for i, user := range []remoting.Credentials{{AccessKey: "eve", SecretKey: "secret"}, root} {
		both[i] = shopProducerWith(t, b, remoting.Options{Credentials: user, Handler: func(*remoting.Request) { checks[i].Add(1) }})
	}
	half := both[1].half("secret")
	waitfor.AtLeast(t, "checks", 10, checks[1].Load)
	if wantCode(t, both[0].endHalf(half, message.SysFlagRollback), remoting.NoPermission); checks[0].Load() > 0 {
		t.Error("eve has received a check")
	}
	both[1].endHalf(half, message.SysFlagCommit)
	wantStored(t, b, "Orders", "secret")
}
