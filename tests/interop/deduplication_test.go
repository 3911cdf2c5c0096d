package interop

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// lossyRelay passes the connections of clients to a broker. Instead of the answer to every other send, it cuts the
// connection. So a producer that sends one message at a time sends each one twice.
type lossyRelay struct {
	address   string
	target    atomic.Pointer[string]
	beforeCut atomic.Pointer[func()] // is called once, when the broker has answered
	answers   atomic.Int64           // to sends
}

func newLossyRelay(t testing.TB, target string) *lossyRelay {
	l := testport.Listen(t)
	r := &lossyRelay{address: l.Addr().String()}
	r.target.Store(&target)
	var running sync.WaitGroup
	running.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			context.AfterFunc(t.Context(), func() { _ = client.Close() })
			running.Go(func() { r.pass(client) })
		}
	})
	t.Cleanup(func() {
		must(t, l.Close())
		waitfor.Return(t, "the end of the relay", running.Wait)
	})
	return r
}

func (r *lossyRelay) pass(client net.Conn) {
	defer client.Close()
	broker, err := net.Dial("tcp", *r.target.Load())
	if err != nil {
		return
	}
	defer broker.Close()
	go func() {
		defer broker.Close()
		_, _ = io.Copy(broker, client) // ends with either connection
	}()
	for {
		frame := make([]byte, 4)
		if _, err := io.ReadFull(broker, frame); err != nil {
			return
		}
		frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame))...)
		var answer remoting.Command
		if _, err := io.ReadFull(broker, frame[4:]); err != nil || remoting.Decode(frame[4:], &answer) != nil {
			return
		}
		if answer.IsAnswer() && field(&answer, "msgId") != "" && r.answers.Add(1)%2 == 1 {
			if f := r.beforeCut.Swap(nil); f != nil {
				(*f)()
			}
			return
		}
		if _, err := client.Write(frame); err != nil {
			return
		}
	}
}

// The Java client loses the answer to each first send, and the last one together with the master. Its retries are
// consumed twice, unless the brokers deduplicate.
func TestRetriesOfJavaClient(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	// Without deduplication, all messages come twice but that of the transaction: its first half stays open.
	for window, want := range map[string]struct{ before, after int64 }{"2m": {0, 0}, "0": {5, 6}} {
		t.Run(window, func(t *testing.T) {
			t.Parallel()
			const topic, kinds = "Payments", 6
			names, group := named(t), "payments-"+window
			master := newNode(t, names, "--deduplicate", window, "--in-sync", "1", "--delay-levels", "100ms",
				// The client can drop its commit. The open half of its first attempt outlasts the test.
				"--transaction-timeout", "1s", "--transaction-check-interval", "1s", "--transaction-check-max", "1000")
			slave := newNode(t, names, "--deduplicate", window, "--broker-id", "1")
			relay := newLossyRelay(t, master.address)
			master.start("--advertise", relay.address)
			slave.start()
			retry(t, master.address, brokertest.CreateTopic(topic, 4))
			java(t, "sendEachKind", names, topic)
			waitfor.Equal(t, "stored messages", kinds+want.before, func() int64 {
				return holds(t, master.address, topic)
			})

			answered, promoted, sent := make(chan struct{}), make(chan struct{}), make(chan error, 1)
			relay.beforeCut.Store(new(func() {
				close(answered)
				select {
				case <-promoted:
				case <-t.Context().Done():
				}
			}))
			go func() {
				_, err := shared.run("send", names, topic, "0", "1")
				sent <- err
			}()
			waitfor.Receive(t, "the master's last answer", answered)
			master.kill()
			retry(t, slave.address, brokertest.Request(remoting.UpdateBrokerConfig, "brokerId=0\n"))
			retry(t, slave.address, brokertest.Request(remoting.UpdateBrokerConfig, "in-sync=0\n"))
			relay.target.Store(&slave.address) // the client may have the old route
			close(promoted)
			must(t, waitfor.Receive(t, "the result of the retry", sent))

			if n := holds(t, slave.address, topic); n != kinds+1+want.after {
				t.Fatalf("the new master has %d messages, want %d", n, kinds+1+want.after)
			}
			java(t, "read", names, topic, group, "0")
			waitfor.Equal(t, "consumed messages and duplicates", fmt.Sprint(kinds+1, want.after), func() string {
				return counts(t, group)
			})
			java(t, "end", group)
		})
	}
}
