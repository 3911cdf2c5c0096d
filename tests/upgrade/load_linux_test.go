package upgrade_test

import (
	"context"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

const (
	loadTopic  = "Numbers"
	loadQueues = 4
	loadGroup  = "readers"
)

// acknowledgement is a message that a broker has accepted.
type acknowledgement struct {
	queue  int32
	offset int64
	body   string
}

// pace is the number of producers of a load, and the pause of each after a send.
type pace struct {
	producers int32
	pause     time.Duration
}

// load has producers for each queue, which send to the node that accepts messages.
type load struct {
	t     *testing.T
	nodes []*node
	pace  pace
	stop  func()

	progress int64 // of the consumer group

	mu       sync.Mutex
	acked    []acknowledgement
	master   *node // of the last acknowledgement
	lastFail error
}

func startLoad(t *testing.T, nodes ...*node) *load {
	return startLoadAt(t, pace{loadQueues, pause}, nodes...)
}

func startLoadAt(t *testing.T, p pace, nodes ...*node) *load {
	l := &load{t: t, nodes: nodes, pace: p}
	ctx, cancel := context.WithCancel(t.Context())
	var producers sync.WaitGroup
	for id := range p.producers {
		producers.Go(func() { l.produce(ctx, id) })
	}
	l.stop = func() {
		cancel()
		producers.Wait()
	}
	t.Cleanup(l.stop)
	return l
}

// pause limits the rate of a producer, so that the test leaves processors for the brokers.
const pause = 5 * time.Millisecond

func (l *load) produce(ctx context.Context, id int32) {
	for attempt := 0; ctx.Err() == nil; attempt++ {
		n := l.nodes[attempt%len(l.nodes)]
		conn, err := remoting.Dial(ctx, n.address(), remoting.Options{})
		for i := 0; err == nil; i++ {
			err = l.sendOne(ctx, conn, id%loadQueues, fmt.Sprintf("%d-%d-%d", id, attempt, i))
			time.Sleep(l.pace.pause)
		}
		if conn != nil {
			_ = conn.Close()
		}
		l.mu.Lock()
		l.lastFail = err
		l.mu.Unlock()
		time.Sleep(4 * pause)
	}
}

func (l *load) sendOne(ctx context.Context, conn *remoting.Conn, id int32, body string) error {
	answer, err := call(ctx, conn, send(loadTopic, id, body, nil))
	if err != nil {
		return err
	}
	offset, err := strconv.ParseInt(field(answer, "queueOffset"), 10, 64)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acked = append(l.acked, acknowledgement{id, offset, body})
	l.master = l.storedAt(field(answer, "msgId"))
	return nil
}

// storedAt returns the node that a message id names. Another node may have forwarded the send.
func (l *load) storedAt(id string) *node {
	const offsetDigits = 16
	for _, n := range l.nodes {
		first := message.ID(netip.MustParseAddrPort(n.address()), 0)
		if strings.HasPrefix(id, first[:len(first)-offsetDigits]) {
			return n
		}
	}
	l.t.Errorf("the message id %q names no node", id)
	return l.master
}

// advance waits until more messages are acknowledged, and all running nodes have them. It returns the master.
func (l *load) advance() (master *node) {
	l.t.Helper()
	l.mu.Lock()
	goal := len(l.acked) + 50*int(l.pace.producers)
	l.mu.Unlock()
	waitfor.State(l.t, fmt.Sprint(goal, " acknowledgements"), func() (string, bool) {
		l.mu.Lock()
		defer l.mu.Unlock()
		master = l.master
		return fmt.Sprintf("%d; the last failure: %v", len(l.acked), l.lastFail), len(l.acked) >= goal
	})
	l.awaitCopies(master)
	return master
}

func (l *load) awaitCopies(master *node) {
	l.t.Helper()
	end := master.client().logEnd()
	for _, n := range l.nodes {
		if n.running != nil {
			what := fmt.Sprintf("%s of %s follows %s", n.host, n.release, master.release)
			waitfor.AtLeast(l.t, what, end, n.client().logEnd)
		}
	}
}

// finish stops load and nodes. It checks that each node has each acknowledged message at its offset.
func (l *load) finish() {
	l.t.Helper()
	master := l.advance()
	l.stop()
	for id := range int32(loadQueues) { // sends that were under way precede these
		master.client().retry(send(loadTopic, id, "last", nil))
	}
	l.awaitCopies(master)
	for _, n := range l.nodes {
		n.stop()
	}
	for _, n := range l.nodes {
		l.wantAcknowledged(n)
	}
	wantSameLogs(l.t, l.nodes...)
	l.t.Logf("%d messages were acknowledged", len(l.acked))
}

func (l *load) wantAcknowledged(n *node) {
	l.t.Helper()
	s := open(l.t, n.dir, warmlog.Options{ReadOnly: true})
	has := map[acknowledgement]bool{}
	for id := range int32(loadQueues) {
		for v, err := range s.Messages(l.t.Context(), loadTopic, id, 0) {
			storetest.Must(l.t, err)
			has[acknowledgement{id, v.QueueOffset(), string(v.Body())}] = true
		}
	}
	for _, a := range l.acked {
		if !has[a] {
			l.t.Fatalf("%s lacks %+v; it has %d messages, and %d were acknowledged", n.host, a, len(has), len(l.acked))
		}
	}
}
