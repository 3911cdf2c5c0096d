package interop

import (
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

const (
	committed  = primitive.CommitMessageState
	rolledBack = primitive.RollbackMessageState
	undecided  = primitive.UnkonwnState
)

type outcome = primitive.LocalTransactionState

// shop is a transactional producer of the Go client for the topic Payments.
type shop struct {
	rocketmq.TransactionProducer
	t       testing.TB
	stop    func()
	execute func() outcome
	check   func(body string) outcome
}

func (s *shop) ExecuteLocalTransaction(*primitive.Message) outcome { return s.execute() }

func (s *shop) CheckLocalTransaction(m *primitive.MessageExt) outcome {
	if string(m.Body) == "hello" {
		return rolledBack
	}
	return s.check(string(m.Body))
}

func (s goSide) shop(t testing.TB, check func(body string) outcome) *shop {
	t.Helper()
	p := &shop{t: t, check: check}
	var err error
	p.TransactionProducer, err = rocketmq.NewTransactionProducer(p, s.producerOptions("shop")...)
	must(t, err)
	must(t, p.Start())
	p.stop = sync.OnceFunc(func() { _ = p.Shutdown() })
	t.Cleanup(p.stop)
	p.execute = func() outcome { return rolledBack }
	// The client sends heartbeats only to brokers that it has used.
	waitfor.Success(t, "a first transaction", func() error {
		_, err := p.SendMessageInTransaction(t.Context(), primitive.NewMessage("Payments", []byte("hello")))
		return err
	})
	return p
}

func (s goSide) producerOptions(group string) []producer.Option {
	return []producer.Option{producer.WithNameServer([]string{s.names}), producer.WithGroupName(group), producer.WithRetry(0),
		producer.WithInstanceName(fmt.Sprint(group, goNames.Add(1))), producer.WithSendMsgTimeout(5 * time.Minute)}
}

// pay runs a transaction. The steps run between its half message and its end.
func (s *shop) pay(body string, result outcome, steps ...func()) {
	s.t.Helper()
	s.execute = func() outcome {
		for _, step := range steps {
			step()
		}
		return result
	}
	_, err := s.SendMessageInTransaction(s.t.Context(), primitive.NewMessage("Payments", []byte(body)))
	must(s.t, err)
}

// awaitEnded waits until no transaction is open.
func (s goSide) awaitEnded(t testing.TB) {
	t.Helper()
	const topic = "RMQ_SYS_TRANS_HALF_TOPIC"
	waitfor.Equal(t, "transactions that have not ended", 0, func() int64 {
		ended := progressOf(t, s.address, topic, "CID_RMQ_SYS_TRANS")
		return holds(t, s.address, topic) - ended
	})
}

// wantBodies compares the bodies in queue 0 of a topic, in any order.
func (s goSide) wantBodies(t testing.TB, topic string, want ...string) {
	t.Helper()
	var got []string
	for offset, end := int64(0), holds(t, s.address, topic); offset < end; {
		a := pull(t, s.address, "auditors", topic, 0, offset)
		for _, v := range brokertest.Records(t, a.Body) {
			got = append(got, string(v.Body()))
		}
		var err error
		offset, err = strconv.ParseInt(field(a, "nextBeginOffset"), 10, 64)
		must(t, err)
	}
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		t.Errorf("%s has %q, want %q", topic, got, want)
	}
}

// killAndStart kills the broker if it runs, starts it, and waits until it accepts messages.
func (n *node) killAndStart() {
	n.Helper()
	n.kill()
	n.start()
	retry(n, n.address, brokertest.Send("Started", 0, "x"))
}

func TestKillsBetweenStepsOfTransaction(t *testing.T) {
	t.Parallel()
	for _, step := range []string{"half", "half, with restart", "unknown", "check", "commit sent", "commit", "rollback"} {
		t.Run(step, func(t *testing.T) {
			t.Parallel()
			n := newNode(t, named(t), "--transaction-timeout=100ms", "--transaction-check-interval=100ms", "--transaction-check-max=100000")
			n.killAndStart()
			side := goSide{n.names, n.address}
			side.topic(t, "Payments", 1)
			var checked atomic.Bool
			p := side.shop(t, func(string) outcome { checked.Store(true); return undecided })
			want := []string{"paid"}
			switch step {
			case "half":
				p.pay("paid", committed, n.kill)
			case "half, with restart":
				p.pay("paid", committed, n.killAndStart)
			case "unknown":
				p.pay("paid", undecided)
			case "check":
				p.pay("paid", undecided)
				waitfor.True(t, "a check", checked.Load)
			case "commit sent":
				p.pay("paid", committed)
			case "commit":
				p.pay("paid", committed)
				side.awaitEnded(t)
			case "rollback":
				p.pay("paid", rolledBack)
				side.awaitEnded(t)
				want = nil
			}
			n.kill()
			p.stop()
			n.killAndStart()
			side.found(t, "Payments")
			side.shop(t, func(string) outcome { return committed })
			side.awaitEnded(t)
			side.wantBodies(t, "Payments", want...)
		})
	}
}

// A store with open and ended transactions moves from this broker to a RocketMQ broker and back.
func TestTransactionsGoToRealBroker(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	dir := t.TempDir()
	ours := func(t *testing.T) goSide {
		names := named(t)
		side := goSide{names, openWith(t, names, func(o *broker.Options) {
			o.Dir, o.Transactions = dir, broker.TransactionOptions{Timeout: 100 * time.Millisecond, CheckInterval: 100 * time.Millisecond, MaxChecks: 100000}
		}).Address()}
		side.topic(t, "Payments", 1)
		return side
	}
	t.Run("first", func(t *testing.T) {
		side := ours(t)
		p := side.shop(t, func(string) outcome { return undecided })
		p.pay("open twice", undecided)
		p.pay("our commit", committed)
		p.pay("our rollback", rolledBack)
		p.pay("open once", undecided)
		waitfor.Equal(t, "open transactions", 2, func() int64 {
			begun := holds(t, side.address, "RMQ_SYS_TRANS_HALF_TOPIC")
			return begun - holds(t, side.address, "RMQ_SYS_TRANS_OP_HALF_TOPIC")
		})
	})
	t.Run("real", func(t *testing.T) {
		names := named(t)
		side := goSide{names, realBroker(t, names, dir, "brokerId=0", "brokerRole=ASYNC_MASTER",
			"transactionTimeOut=100", "transactionCheckInterval=500", "transactionCheckMax=100000", "transactionOpBatchInterval=100")}
		var once atomic.Bool // RocketMQ appends the message for each commit
		p := side.shop(t, func(body string) outcome {
			if body == "our commit" || body == "our rollback" || body == "open once" && !once.Swap(true) {
				return committed
			}
			return undecided
		})
		p.pay("real commit", committed)
		p.pay("real open", undecided)
		waitfor.AtLeast(t, "commits", 3, func() int64 { return holds(t, side.address, "Payments") })
	})
	t.Run("back", func(t *testing.T) {
		side := ours(t)
		side.shop(t, func(string) outcome { return committed })
		side.awaitEnded(t)
		side.wantBodies(t, "Payments", "open twice", "our commit", "open once", "real commit", "real open")
	})
}
