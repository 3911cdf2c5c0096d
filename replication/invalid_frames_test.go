package replication

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// These tests play the other end of a connection, and send frames that no node of this release sends.

// masterWithRecords returns a master with three records.
func masterWithRecords(t *testing.T) *Node {
	t.Helper()
	store := openEmpty(t)
	n := startNode(t, store, Options{})
	waitfor.Call(t, "a ready master", n.Ready)
	storetest.Append(t, store, "orders", 0, 0, 3)
	return n
}

// sayHello connects to a node as an empty slave, after change has edited its hello. It reads up to the welcome.
func sayHello(t *testing.T, n *Node, change func(*hello)) (l *link, nonce []byte, result <-chan error, err error) {
	t.Helper()
	l, result = client(t, func(c net.Conn) error { return n.serve(n.ctx, c) })
	nonce, err = n.greet(l)
	storetest.Must(t, err)
	h := hello{versions: spoken, Report: asCurrent(nil), Cluster: "default", Name: "slave", Process: "first"}
	change(&h)
	storetest.Must(t, l.sendJSON(kindHello, h))
	for {
		switch k, b, err := l.in.next(); {
		case err != nil || k == kindWelcome:
			return l, nonce, result, err
		case k == kindRefuse:
			return l, nonce, result, l.refusal(b)
		}
	}
}

// ofMaster completes the welcome of a master.
func ofMaster(w welcome) welcome {
	w.Name, w.SegmentSize, w.Version, w.Bound = "master", 4096, wireVersion, true
	return w
}

// proveEmptyLog sends the proof of a slave without records.
func proveEmptyLog(t *testing.T, n *Node, l *link, nonce []byte) {
	t.Helper()
	proof, err := new(logRange).mac(n.log, nonce)
	storetest.Must(t, errors.Join(err, l.sendProof(proof)))
}

// discardFrames lets the other end of a connection write.
func discardFrames(l *link) { go func() { _, _ = io.Copy(io.Discard, l.conn) }() }

func TestMasterRefusesInvalidHello(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := masterWithRecords(t)
		for reason, change := range map[string]func(*hello){
			"belongs to the cluster": func(h *hello) { h.Cluster = "other" },
			`its name is "node"`:     func(h *hello) { h.Name = "node" },
			`its name is ""`:         func(h *hello) { h.Name = "" },
			"more than 512 bytes":    func(h *hello) { h.Name = strings.Repeat("n", maxName+1) },
			"its segments have":      func(h *hello) { h.SegmentSize = 8192 },
			"begins at 9 and ends":   func(h *hello) { h.Min = 9 },
			"unknown purpose":        func(h *hello) { h.Purpose = "other" },
			`"" with the purpose`:    func(h *hello) { h.Purpose = toComplete },
			"with the purpose":       func(h *hello) { h.Wants = wantsLog },
		} {
			if _, _, _, err := sayHello(t, n, change); err == nil || !strings.Contains(err.Error(), reason) {
				t.Errorf("got %v, want a refusal with %q", err, reason)
			}
		}
	})
}

// The master counts its slaves by name. A slave that connects again replaces its connection, and another process with
// that name is refused.
func TestMasterKeepsOneConnectionForEachName(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := masterWithRecords(t)
		first, _, ended, err := sayHello(t, n, func(*hello) {})
		storetest.Must(t, err)
		discardFrames(first)
		if _, _, _, err := sayHello(t, n, func(h *hello) { h.Process = "second" }); !errors.Is(err, errRefused) {
			t.Errorf("another process with the same name: %v", err)
		}
		_, _, _, err = sayHello(t, n, func(*hello) {})
		storetest.Must(t, err)
		synctest.Wait()
		if len(ended) == 0 {
			t.Error("the first connection is still open")
		}
		if others := n.Others(nil); len(others) != 1 {
			t.Errorf("the slaves are %+v", others)
		}
	})
}

func TestMasterForgetsOnlySlavesThatHaveDisconnected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const maxLinks = 2
		n := startNode(t, openEmpty(t), Options{MaxLinks: maxLinks})
		waitfor.Call(t, "a ready master", n.Ready)
		for i := range 50 {
			l, _, ended, err := sayHello(t, n, func(h *hello) { h.Name = fmt.Sprint("slave", i) })
			storetest.Must(t, err)
			if i > 0 {
				storetest.Must(t, l.conn.Close())
				_ = waitfor.Receive(t, "the end of the connection", ended)
			}
		}
		if listed, connected := n.Status().Slaves, n.Others(nil); len(listed) > 2*maxLinks || len(connected) != 1 {
			t.Errorf("%d slaves are listed, and these are connected: %+v", len(listed), connected)
		}
	})
}

func TestSlaveGetsAndConfirmsNothingBeforeItsProof(t *testing.T) {
	t.Parallel()
	for name, send := range map[string]func(t *testing.T, n *Node, l *link, nonce []byte) error{
		"acknowledgement": func(_ *testing.T, _ *Node, l *link, _ []byte) error { return l.send(ack{}.frame()) },
		"fetch": func(_ *testing.T, _ *Node, l *link, _ []byte) error {
			return l.sendJSON(kindFetch, fetch{To: 100})
		},
		"acknowledgement of records that were not sent": func(t *testing.T, n *Node, l *link, nonce []byte) error {
			proveEmptyLog(t, n, l, nonce)
			return l.send(ack{written: n.log.Ends().Written}.frame())
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := masterWithRecords(t)
				l, nonce, result, err := sayHello(t, n, func(*hello) {})
				storetest.Must(t, err)
				discardFrames(l)
				synctest.Wait()
				storetest.Must(t, send(t, n, l, nonce))
				if err := waitfor.Receive(t, "the end of the connection", result); !errors.Is(err, errWire) {
					t.Error(err)
				}
				if slave := n.Status().Slaves[0]; slave.Written != nil || slave.Flushed != nil || slave.Bytes > 0 {
					t.Errorf("%+v", slave)
				}
			})
		})
	}
}

func TestMasterCountsTheHighestAcknowledgementOfSentRecords(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := masterWithRecords(t)
		end := n.log.Ends().Written
		l, nonce, result, err := sayHello(t, n, func(*hello) {})
		storetest.Must(t, err)
		discardFrames(l)
		proveEmptyLog(t, n, l, nonce)
		for _, a := range []ack{{}, {written: end, flushed: end - 1}, {}, {written: end + 1}} {
			storetest.Must(t, l.send(a.frame()))
			synctest.Wait()
		}
		if err := waitfor.Receive(t, "the end of the connection", result); !errors.Is(err, errWire) {
			t.Error(err)
		}
		if slave := n.Status().Slaves[0]; *slave.Written != end || *slave.Flushed != end-1 {
			t.Errorf("the slave counts up to %d, and on disk up to %d; the log ends at %d",
				*slave.Written, *slave.Flushed, end)
		}
	})
}

// logFrame returns a frame with a part of a log.
func logFrame(off, visible int64, records []byte) []byte {
	b := make([]byte, headSize+logHeadSize)
	logHead{off: off, visible: visible}.put(b[headSize:])
	return seal(append(b, records...), kindLog)
}

func jsonFrame[T welcome | []warmlog.Deletion](t *testing.T, k kind, v T) []byte {
	t.Helper()
	b, err := encode(k, v)
	storetest.Must(t, err)
	return b
}

// connectEmptySlave returns a new slave, the master's end of its authenticated connection, and the slave's result.
func connectEmptySlave(t *testing.T) (*Node, *link, <-chan error) {
	t.Helper()
	return connectSlave(t, openEmpty(t))
}

// connectSlave is connectEmptySlave for any store.
func connectSlave(t *testing.T, store *warmlog.Store) (*Node, *link, <-chan error) {
	t.Helper()
	n := startNode(t, store, Options{Master: At("")})
	l, result := client(t, func(c net.Conn) error { return n.attach(n.ctx, masterLink(n, c)) })
	_, err := io.ReadFull(l.conn, make([]byte, len(greeting)))
	storetest.Must(t, err)
	_, err = n.authenticate(l)
	storetest.Must(t, err)
	return n, l, result
}

func TestEmptySlaveAcknowledgesWhereItsMasterBegins(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const from = 3 * 4096
		_, l, _ := connectEmptySlave(t)
		welcomeWithNumbering(t, l, welcome{StartOver: true, From: from, End: from}, numbering{At: from})
		_, err := l.expect(kindProof)
		storetest.Must(t, err)
		b, err := l.expect(kindAck)
		storetest.Must(t, err)
		if got, err := decodeAck(b); err != nil || got.written != from || got.flushed != from {
			t.Errorf("%+v, %v", got, err)
		}
	})
}

// The high watermark falls when a master that was alone needs its slave again.
func TestSlaveShowsWhatTheWatermarkOfEachFrameAllows(t *testing.T) {
	t.Parallel()
	source := masterWithRecords(t)
	log := make([]byte, source.log.Ends().Written)
	_, err := source.log.ReadRaw(0, log)
	storetest.Must(t, err)
	synctest.Test(t, func(t *testing.T) {
		n, l, _ := connectEmptySlave(t)
		discardFrames(l)
		storetest.Must(t, l.sendJSON(kindWelcome, ofMaster(welcome{StartOver: true})))
		for off, end := int64(0), int64(len(log)); off < end; {
			size, _ := framing.Size(log[off:])
			next, visible := off+int64(size), off
			if off == 0 {
				visible = end
			}
			storetest.Must(t, l.send(logFrame(off, visible, log[off:next])))
			synctest.Wait()
			if got := n.log.Ends(); got.Written != next || got.Visible != min(visible, next) {
				t.Fatalf("after a record up to %d with the high watermark %d, the slave has %+v", next, visible, got)
			}
			off = next
		}
	})
}

func TestSlaveEndsTheConnectionAtAnInvalidFrame(t *testing.T) {
	t.Parallel()
	source := masterWithRecords(t)
	records := make([]byte, source.log.Ends().Written)
	_, err := source.log.ReadRaw(0, records)
	storetest.Must(t, err)
	end := int64(len(records))
	valid, corrupt := logFrame(0, end, records), append([]byte(nil), records...)
	corrupt[90]++ // in the first body

	w := ofMaster(welcome{StartOver: true, End: end})
	welcomed, otherSegments, hugeTerm := jsonFrame(t, kindWelcome, w), w, w
	otherSegments.SegmentSize, hugeTerm.Term = 8192, core.Term{Number: 1<<62 + 1}
	deletion := jsonFrame(t, kindDeletions, []warmlog.Deletion{{Topic: "orders", QueueID: -1}})
	for name, c := range map[string]struct {
		frames [][]byte // valid records follow them
		want   error    // nil: any error
	}{
		"no welcome":       {nil, errWire},
		"second welcome":   {[][]byte{welcomed, welcomed}, errWire},
		"other segments":   {[][]byte{jsonFrame(t, kindWelcome, otherSegments)}, nil},
		"huge term":        {[][]byte{jsonFrame(t, kindWelcome, hugeTerm)}, errWire},
		"gap":              {[][]byte{welcomed, logFrame(1, end, records)}, commitlog.ErrDiscontinuous},
		"corrupt record":   {[][]byte{welcomed, logFrame(0, end, corrupt)}, warmlog.ErrCorrupt},
		"refused deletion": {[][]byte{welcomed, deletion}, warmlog.ErrInvalid},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n, l, result := connectEmptySlave(t)
				discardFrames(l)
				for _, frame := range append(c.frames, valid) {
					_ = l.send(frame) // the slave may have closed the connection
				}
				err := waitfor.Receive(t, "the end of the connection", result)
				if written := n.log.Ends().Written; written > 0 || c.want != nil && !errors.Is(err, c.want) {
					t.Errorf("the log ends at %d: %v", written, err)
				}
			})
		})
	}
}
