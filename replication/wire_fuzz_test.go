package replication

import (
	"bytes"
	"errors"
	"io"
	"math"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/node/secret"
)

// FuzzFrames reads any bytes as frames, in pieces of any size. Accepted frames are equal to sealed ones, and the buffer does
// not grow faster than the received bytes.
func FuzzFrames(f *testing.F) {
	hello, err := encode(kindHello, hello{versions: spoken, Report: asCurrent(nil), Name: "slave"})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(append(hello, ack{written: 500, flushed: 300}.frame()...), []byte{3, 100})
	f.Add(seal(make([]byte, headSize+logHeadSize+50), kindLog), []byte{})
	f.Add([]byte("12345678\x03\xff\xff\xff\x06\x00\x00\x00"), []byte{1})
	f.Fuzz(func(t *testing.T, b, cuts []byte) {
		in := frames{r: &pieces{b: b, cuts: cuts}, max: maxFrame}
		for at := 0; ; {
			k, content, err := in.next()
			if cap(in.buf) > max(logFrameSize, 4*len(b)) {
				t.Fatalf("the buffer has %d bytes, the input %d", cap(in.buf), len(b))
			}
			if err != nil {
				return
			}
			again := seal(append(make([]byte, headSize), content...), k)
			if !bytes.Equal(again, b[at:at+len(again)]) {
				t.Fatalf("at %d: accepted as kind %d with %d bytes", at, k, len(content))
			}
			at += len(again)
		}
	})
}

// sealed returns valid frames for any bytes: a kind, a length, the content, and so on.
func sealed(b []byte) (all []byte) {
	for len(b) >= 2 {
		n := min(len(b)-2, int(b[1]))
		all = append(all, seal(append(make([]byte, headSize), b[2:2+n]...), kind(b[0]))...)
		b = b[2+n:]
	}
	return all
}

// unsealed returns the bytes for which sealed returns some frames.
func unsealed(frames ...[]byte) (b []byte) {
	for _, one := range frames {
		b = append(append(b, one[12], byte(len(one)-headSize)), one[headSize:]...)
	}
	return b
}

// openEmpty opens a new store.
func openEmpty(t testing.TB) *warmlog.Store {
	t.Helper()
	store, err := warmlog.Open(t.TempDir(), warmlog.Options{SegmentSize: 4096, QueueFileSize: 2000, Role: getmessage.Slave})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	})
	return store
}

// startNode starts a node for a store.
func startNode(t testing.TB, store *warmlog.Store, o Options) *Node {
	t.Helper()
	o.Name, o.DeadAfter = "node", time.Minute
	n, err := Start(store, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	return n
}

// connect connects a node with a client that first calls greet, then writes b and discards received bytes. It returns when
// the node has closed the connection.
func connect(t *testing.T, b []byte, greet func(*link) ([]byte, error), node func(net.Conn) error) {
	ours, theirs := net.Pipe()
	var client sync.WaitGroup
	client.Go(func() {
		defer ours.Close()
		l := newLink(ours, time.Minute)
		l.peer = newPeer("node", "node", Warmlog)
		if _, err := greet(l); err != nil {
			t.Error(err)
		}
		client.Go(func() { _, _ = io.Copy(io.Discard, ours) })
		_, _ = ours.Write(b)
	})
	if err := node(theirs); err == nil {
		t.Error("the node closed the connection without an error")
	}
	theirs.Close()
	client.Wait()
}

// masterLink returns the connection of a slave with its master.
func masterLink(n *Node, conn net.Conn) *link {
	l := newLink(conn, n.o.DeadAfter)
	l.peer = newPeer("master", "master", Warmlog)
	return l
}

// FuzzGreeting sends any bytes to the port of a node that requires a secret, and as the answers of a listening node.
func FuzzGreeting(f *testing.F) {
	n := startNode(f, openEmpty(f), Options{Security: Security{Secret: []byte("secret")}})
	f.Add([]byte(greeting))
	f.Add(append([]byte(greeting), seal(make([]byte, headSize+nonceSize+secret.HalfSize), kindProof)...))
	f.Add(append(seal(make([]byte, headSize+nonceSize), kindProof),
		seal(make([]byte, headSize+secret.HalfSize), kindProof)...))
	f.Add(seal([]byte(`0123456789012345{"reason":"none"}`), kindRefuse))
	none := func(*link) ([]byte, error) { return nil, nil }
	f.Fuzz(func(t *testing.T, b []byte) {
		connect(t, b, none, func(c net.Conn) error { return n.serve(n.ctx, c) })
		connect(t, b, none, func(c net.Conn) error { return n.attach(n.ctx, masterLink(n, c)) })
		if s := n.Status(); len(s.Slaves) > 0 {
			t.Errorf("a client without the secret is a slave: %+v", s.Slaves)
		}
	})
}

// FuzzSlaveFrames sends a master any frames of an authenticated slave, before or after the slave has proved that it has
// the master's log.
func FuzzSlaveFrames(f *testing.F) {
	n := startNode(f, openEmpty(f), Options{})
	hi := hello{versions: spoken, Report: asCurrent(nil), Cluster: "default", Name: "slave", SegmentSize: 4096}
	f.Add(unsealed(ack{written: 0, flushed: 0}.frame(), seal([]byte("0123456789012345{\"name\":\"a\"}"), kindDocument)), true)
	f.Add(unsealed(ack{written: 0, flushed: 0}.frame()), false)
	f.Add(unsealed(seal(make([]byte, headSize), kindWait), seal(make([]byte, headSize+logHeadSize), kindLog)), true)
	f.Fuzz(func(t *testing.T, b []byte, proven bool) {
		connect(t, sealed(b), func(l *link) ([]byte, error) {
			nonce, err := n.greet(l)
			if err == nil {
				err = l.sendJSON(kindHello, hi)
			}
			for k := kindHello; proven && err == nil && k != kindWelcome; {
				var content []byte
				if k, content, err = l.in.next(); k == kindRefuse {
					err = l.refusal(content)
				}
			}
			if proven && err == nil {
				var proof []byte
				proof, err = new(logRange).mac(n.log, nonce)
				err = errors.Join(err, l.sendProof(proof))
			}
			return nonce, err
		}, func(c net.Conn) error { return n.serve(n.ctx, c) })
	})
}

// FuzzMasterFrames sends a slave any frames of an authenticated master.
func FuzzMasterFrames(f *testing.F) {
	n := startNode(f, openEmpty(f), Options{Master: At("")})
	w, err := encode(kindWelcome, ofMaster(welcome{StartOver: true}))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(unsealed(w, seal(make([]byte, headSize+logHeadSize), kindLog)))
	f.Add(unsealed(w, seal([]byte(`0123456789012345[{"topic":"orders","queue":0,"position":99}]`), kindDeletions)))
	f.Fuzz(func(t *testing.T, b []byte) {
		connect(t, sealed(b), func(l *link) ([]byte, error) {
			if _, err := io.ReadFull(l.conn, make([]byte, len(greeting))); err != nil {
				return nil, err
			}
			return n.authenticate(l)
		}, func(c net.Conn) error { return n.attach(n.ctx, masterLink(n, c)) })
	})
}

// FuzzOffsets connects nodes whose hello or welcome has any offsets.
func FuzzOffsets(f *testing.F) {
	master := startNode(f, openEmpty(f), Options{})
	slave := startNode(f, openEmpty(f), Options{Master: At("")})
	f.Add(int64(0), int64(0), int64(0), int64(0), int64(0), int64(0), true)
	f.Add(int64(100), int64(200), int64(4096), int64(100), int64(0), int64(100), false)
	f.Add(int64(0), int64(0), int64(4096), int64(0), int64(math.MinInt64), int64(math.MaxInt64), false)
	f.Fuzz(func(t *testing.T, from, end, segmentSize, shared, sameFrom, sameTo int64, startOver bool) {
		epochs := epochs{{Number: 1, Start: shared, ID: "a"}, {Number: 2, Start: sameFrom, ID: "b"}}
		connect(t, nil, func(l *link) ([]byte, error) {
			nonce, err := master.greet(l)
			h := hello{
				versions: spoken, Report: asCurrent(nil), Cluster: "default", Name: "slave", SegmentSize: segmentSize,
				Min: from, End: end, Epochs: epochs,
			}
			return nonce, errors.Join(err, l.sendJSON(kindHello, h))
		}, func(c net.Conn) error { return master.serve(master.ctx, c) })
		connect(t, seal(make([]byte, headSize+logHeadSize), kindLog), func(l *link) ([]byte, error) {
			if _, err := io.ReadFull(l.conn, make([]byte, len(greeting))); err != nil {
				return nil, err
			}
			nonce, err := slave.authenticate(l)
			if err == nil {
				_, _, err = l.in.next() // the hello
			}
			w := welcome{Name: "master", SegmentSize: segmentSize, Epochs: epochs, From: from, End: end, Shared: shared, StartOver: startOver, Same: logRange{From: sameFrom, To: sameTo}}
			w.Version, w.Bound = wireVersion, true
			return nonce, errors.Join(err, l.sendJSON(kindWelcome, w))
		}, func(c net.Conn) error { return slave.attach(slave.ctx, masterLink(slave, c)) })
	})
}
