package replication

import (
	"errors"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// These tests play the other end of a connection, to choose the numbering and the time of its request.

// welcomeWithNumbering welcomes a slave, and answers its request for the numbering.
func welcomeWithNumbering(t *testing.T, l *link, w welcome, answer numbering) {
	t.Helper()
	_, err := l.expect(kindHello)
	storetest.Must(t, err)
	storetest.Must(t, l.sendJSON(kindWelcome, ofMaster(w)))
	_, err = l.expect(kindNumbering)
	storetest.Must(t, err)
	storetest.Must(t, l.sendJSON(kindNumbering, answer))
}

// A slave without the numbering would begin the expired queues at 0 after a promotion. Its master must not count on it.
func TestSlaveAcknowledgesNothingWithoutTheNumberingOfItsLog(t *testing.T) {
	t.Parallel()
	const from = 3 * 4096
	for name, c := range map[string]struct {
		answer numbering
		want   error
	}{
		"the store refuses it": {
			numbering{At: from, Queues: []consumequeue.Start{{Topic: "quiet", Offset: -1}}}, warmlog.ErrInvalid,
		},
		"it belongs to a later segment": {numbering{At: from + 4096}, errGone},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, l, result := connectEmptySlave(t)
				welcomeWithNumbering(t, l, welcome{StartOver: true, From: from, End: from}, c.answer)
				if _, err := l.expect(kindProof); err == nil {
					t.Fatal("the slave begins the copy")
				}
				if err := waitfor.Receive(t, "the end of the connection", result); !errors.Is(err, c.want) {
					t.Error(err)
				}
			})
		})
	}
}

// Above the common part of two logs, the numbering of the other one may count abandoned records.
func TestNodeAdoptsANumberingOnlyFromTheCommonPartOfTheLogs(t *testing.T) {
	t.Parallel()
	const begin = 4096
	for name, c := range map[string]struct {
		common int64 // its end
		adopts bool
	}{"within": {begin, true}, "above": {begin - 1, false}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				source, store := masterWithRecords(t).store, openEmpty(t)
				for next := int64(3); parts.Of(source).Ends().Written <= begin; {
					next = storetest.Append(t, source, "orders", 0, next, 1)
				}
				end := parts.Of(source).Ends().Written
				records := make([]byte, end-begin)
				_, err := parts.Of(source).ReadRaw(begin, records)
				storetest.Must(t, errors.Join(err, parts.Of(store).AppendRaw(t.Context(), begin, records)))

				_, l, _ := connectSlave(t, store)
				w := welcome{From: end, Shared: end, End: end, Same: logRange{From: begin, To: c.common}}
				quiet := []consumequeue.Start{{Topic: "quiet", Offset: 5}}
				welcomeWithNumbering(t, l, w, numbering{At: begin, Queues: quiet})
				_, err = l.expect(kindProof)
				storetest.Must(t, err)
				_, next, err := store.QueueBounds(t.Context(), "quiet", 0)
				if isNumbered := parts.Of(store).IsNumbered(); isNumbered != c.adopts || (next == 5) != c.adopts {
					t.Errorf("the log is numbered: %v; the queue continues at %d: %v", isNumbered, next, err)
				}
			})
		})
	}
}

// The master waits for the log of its replica, and so has neither its final numbering nor admitted the slave.
func TestMasterSendsNoNumberingBeforeItsWelcome(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New(time.Millisecond).Process(netip.MustParseAddr("127.0.0.1"))
		o := Options{Replicas: []string{"127.0.0.1:1000"}, Acks: NoAcks}
		n := startNode(t, openEmpty(t), o.WithNetwork(network))
		l, result := client(t, func(c net.Conn) error { return n.serve(n.ctx, c) })
		_, err := n.greet(l)
		storetest.Must(t, err)
		discardFrames(l)
		h := hello{versions: spoken, Report: asCurrent(nil), Cluster: "default", Name: "slave"}
		storetest.Must(t, l.sendJSON(kindHello, h))
		storetest.Must(t, l.sendJSON(kindNumbering, numbering{}))
		if err := waitfor.Receive(t, "the end of the connection", result); !errors.Is(err, errWire) {
			t.Error(err)
		}
	})
}
