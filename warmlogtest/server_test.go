package warmlogtest_test

import (
	"errors"
	"io/fs"
	"os"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/warmlogtest"
)

var must = storetest.Must

var dial = brokertest.Dial

func send(body, properties string) *remoting.Command {
	return brokertest.Send("Orders", 0, body, "i", properties)
}

func sendBatch(bodies ...string) *remoting.Command {
	var members string
	for _, body := range bodies {
		members += brokertest.BatchMember(body, 0)
	}
	return brokertest.SendBatch("Orders", 0, members)
}

func call(t *testing.T, conn *remoting.Conn, request *remoting.Command, want int32) {
	t.Helper()
	if answer, err := conn.Call(t.Context(), request); err != nil || answer.Code != want {
		t.Fatalf("%+v, %v, want code %d", answer, err, want)
	}
}

// stored waits for the first messages of Orders/0.
func stored(t *testing.T, s *warmlogtest.Server, bodies ...string) {
	t.Helper()
	for item, err := range s.Broker().Store().FollowFrom(t.Context(), "Orders", 0, warmlog.Position{}) {
		must(t, err)
		if string(item.Body()) != bodies[0] {
			t.Fatalf("%q, want %q", item.Body(), bodies[0])
		}
		if bodies = bodies[1:]; len(bodies) == 0 {
			return
		}
	}
}

func TestServerIsReadyAndEndsWithTheTest(t *testing.T) {
	var s *warmlogtest.Server
	var names, client *remoting.Conn
	t.Run("test", func(inner *testing.T) {
		s = warmlogtest.Start(inner)
		names, client = dial(t, s.NameServer()), dial(t, s.Broker().Address())
		route := func(topic string) *remoting.Command {
			return &remoting.Command{Code: remoting.GetRouteByTopic, Fields: remoting.Fields{{Name: "topic", Value: topic}}}
		}
		call(inner, names, route("TBW102"), remoting.Success)
		call(inner, client, send("one", ""), remoting.Success)
		s.CreateTopic("Bills", 2)
		call(inner, names, route("Bills"), remoting.Success)
	})
	waitfor.Receive(t, "the end of the connection to the name server", names.Done())
	waitfor.Receive(t, "the end of the connection to the broker", client.Done())
	if _, err := os.Stat(s.Broker().Store().Dir()); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the directory is left: %v", err)
	}
}

func TestInjectedErrorsStoreNothing(t *testing.T) {
	s := warmlogtest.Start(t)
	conn := dial(t, s.Broker().Address())
	s.Inject(warmlogtest.Fault{Requests: warmlogtest.Pulls, Code: remoting.SystemError})
	s.Inject(warmlogtest.Fault{Requests: warmlogtest.Sends, Code: remoting.SystemBusy, Times: 1})
	remove := s.Inject(warmlogtest.Fault{Code: remoting.NoPermission})
	for _, want := range []int32{remoting.SystemBusy, remoting.NoPermission, remoting.NoPermission} {
		call(t, conn, send("refused", ""), want)
	}
	remove()
	s.Inject(warmlogtest.Fault{Disconnect: true, Times: 1})
	if _, err := conn.Call(t.Context(), send("refused", "")); err == nil {
		t.Error("the connection is open")
	}
	call(t, dial(t, s.Broker().Address()), send("one", ""), remoting.Success)
	stored(t, s, "one")
}

func TestDelayHoldsOnlyItsRequest(t *testing.T) {
	const delay = 50 * time.Millisecond
	s := warmlogtest.Start(t)
	conn := dial(t, s.Broker().Address())
	s.Inject(warmlogtest.Fault{Delay: time.Hour, Times: 1})
	s.Inject(warmlogtest.Fault{Delay: delay})
	must(t, conn.SendOneWay(send("never", "")))
	began := time.Now()
	call(t, conn, send("late", ""), remoting.Success)
	if took := time.Since(began); took < delay {
		t.Errorf("answered after %v", took)
	}
	stored(t, s, "late")
}

func TestAcceptRefusesAndChangesMessages(t *testing.T) {
	s := warmlogtest.Start(t, func(o *broker.Options) {
		o.Accept = func(m *message.Message) error {
			body := string(m.Body)
			m.Body, m.Topic = []byte(body+m.Tags+"!"), "Ignored"
			return map[string]error{"bad": errors.New("bad"), "busy": warmlog.ErrBusy}[body]
		}
	})
	conn := dial(t, s.Broker().Address())
	call(t, conn, send("bad", ""), remoting.MessageIllegal)
	call(t, conn, send("busy", ""), remoting.ServiceNotAvailable)
	call(t, conn, sendBatch("good", "bad"), remoting.MessageIllegal)
	call(t, conn, sendBatch("a", "b"), remoting.Success)
	call(t, conn, send("c", "TAGS\x01paid\x02"), remoting.Success)
	stored(t, s, "a!", "b!", "cpaid!")
}

func TestAdvanceDeliversDueMessages(t *testing.T) {
	s := warmlogtest.Start(t)
	conn := dial(t, s.Broker().Address())
	call(t, conn, send("in two hours", "DELAY\x0118\x02"), remoting.Success)
	_, err := s.Broker().Scheduler().At(t.Context(), &message.Message{Topic: "Orders", Body: []byte("in three")}, time.Now().Add(3*time.Hour-time.Second))
	must(t, err)
	for range 3 {
		s.Advance(time.Hour)
		call(t, conn, send("hour", ""), remoting.Success)
	}
	stored(t, s, "hour", "in two hours", "hour", "in three", "hour")
}

func BenchmarkStart(b *testing.B) {
	for b.Loop() {
		warmlogtest.Start(b)
	}
}
