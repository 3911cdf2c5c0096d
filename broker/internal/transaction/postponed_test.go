package transaction

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker/internal/clients"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// producer is a member of a group. Nothing is written to it before the test closes reads.
type producer struct {
	conn   *remoting.Conn // at the broker
	reads  chan struct{}
	checks chan string // the bodies of their messages
}

func (f *fixture) joinProducer(group string) *producer {
	t := f.t
	p := &producer{reads: make(chan struct{}), checks: make(chan string, 1)}
	joined := make(chan *remoting.Conn, 1)
	s := remoting.NewServer(remoting.Options{Handler: func(r *remoting.Request) {
		beat := &clients.Heartbeat{ClientID: group, ProducerDataSet: []clients.ProducerData{{GroupName: group}}}
		if err := f.o.Producers.Update(beat, r); err != nil {
			t.Error(err)
		}
		joined <- r.Conn()
		select { // a connection collects its frames while its handler runs
		case <-p.reads:
		case <-t.Context().Done():
		}
	}})
	conn := brokertest.DialWith(t, brokertest.Serve(t, s), remoting.Options{Handler: func(r *remoting.Request) {
		if r.Code == remoting.CheckTransactionState {
			v := message.ViewOf(r.Body)
			p.checks <- string(v.Body())
		}
	}})
	must(t, conn.SendOneWay(&remoting.Command{}))
	p.conn = waitfor.Receive(t, "the heartbeat", joined)
	return p
}

func TestStalledProducerDelaysOnlyItsOwnChecks(t *testing.T) {
	f := start(t, Settings{Timeout: time.Second, CheckInterval: time.Hour})
	f.o.Producers = clients.NewProducers(1 << 20)
	f.o.MayPublish = func(*clients.Producer, string) bool { return true }
	stalled, healthy := f.joinProducer("p"), f.joinProducer("healthy")
	close(healthy.reads)
	must(t, stalled.conn.SendOneWay(&remoting.Command{Body: make([]byte, 2<<20)}))

	f.begin("postponed")
	m := &message.Message{Topic: "T", Body: []byte("prompt")}
	m.Properties = []message.Property{{Name: propProducerGroup, Value: "healthy"}}
	f.Prepare(m)
	f.append(m)
	f.checkAfter(0)
	f.checkAfter(2)
	if got := waitfor.Receive(t, "the check of the healthy producer", healthy.checks); got != "prompt" {
		t.Errorf("the healthy producer gets %q", got)
	}
	if waiting := f.postponed.audiences(); len(waiting) != 1 {
		t.Fatalf("checks are postponed for %v", waiting)
	}
	close(stalled.reads)
	f.sendPostponed(t.Context())
	if got := waitfor.Receive(t, "the postponed check", stalled.checks); got != "postponed" {
		t.Errorf("the slow producer gets %q", got)
	}
}
