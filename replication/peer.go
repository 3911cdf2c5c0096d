package replication

import (
	"cmp"
	"errors"
	"io"
	"math"
	"net"
	"sync/atomic"
	"time"
)

// peer is the other end of one connection: a slave of this node, or its master.
type peer struct {
	name     string // of a slave; its address if the protocol has no names
	protocol Protocol
	address  string
	id       string       // of its store
	process  string       // one run of a node
	serves   string       // address on which a slave serves other nodes; empty: none
	close    func() error // ends the connection
	isFull   bool         // a slave has said in its hello that it lacks space
	isPaused bool         // a slave has said in its hello that it has paused its copy
	expects  int          // the number of slaves that the options of a slave ask for
	since    int64        // clock time at which it began
	// hasSamePeers is set if a slave has the list of this node: see members.go.
	hasSamePeers bool

	written atomic.Int64 // physical offset up to which a slave has the log, or a master shows it; -1: unknown
	flushed atomic.Int64 // the same on disk
	sent    atomic.Int64 // physical offset up to which it was sent the log
	begin   atomic.Int64 // physical offset at which the log of a slave begins, or 0: see server.noteBegin
	first   atomic.Int64 // the same for each slave that was welcomed
	heard   atomic.Int64 // clock time when something was received last
	bytes   atomic.Int64 // of the log, sent or received
	awaited atomic.Int64 // physical offset from which on a master keeps its log for absent slaves
	// promised is the time until which a slave does not become the leader, in clock time of this node. It promises for
	// the duration promise with each acknowledgement.
	promised, promise atomic.Int64
	// echo is the time of the last frame that a slave has answered, and hurry makes the master send it a heartbeat.
	echo  atomic.Int64
	hurry chan struct{}

	placed atomic.Bool // a master has said where the log continues
	gone   atomic.Bool // the connection has ended
	silent atomic.Bool // a master has not answered the greeting yet
	// isMasterStale is what the master of this connection has told its slave last: see currency.go.
	isMasterStale atomic.Bool

	joined atomic.Pointer[joining] // of a master; nil until this node follows it by this package's protocol
	// insteadOf is the last connection with the known master, if this one only asks another node. It can be nil.
	insteadOf atomic.Pointer[peer]

	ticket atomic.Pointer[ticket] // of a slave; can be nil

	masterName, state atomic.Value // strings
}

func newPeer(name, address string, protocol Protocol) *peer {
	p := &peer{name: name, protocol: protocol, address: address, since: clock()}
	p.written.Store(-1)
	p.flushed.Store(-1)
	p.awaited.Store(math.MaxInt64)
	p.touch()
	p.masterName.Store("")
	p.state.Store("connected")
	return p
}

// host returns the address of the other end without its port.
func (p *peer) host() string {
	host, _, _ := net.SplitHostPort(p.address)
	return host
}

// touch records that something was received.
func (p *peer) touch() { p.heard.Store(clock()) }

// setState sets the state of the connection, in one line.
func (p *peer) setState(state string) { p.state.Store(state) }

// end records why the connection has ended.
func (p *peer) end(err error) {
	p.gone.Store(true)
	if errors.Is(err, io.EOF) {
		err = errors.New("the other node has closed the connection")
	}
	if err != nil {
		p.setState(err.Error())
	}
}

// master returns the connection that stands for the master of a slave whose last connection is p.
func (p *peer) master() *peer { return cmp.Or(p.insteadOf.Load(), p) }

// isConnected reports whether the other node has answered, and the connection has not ended. A connection alone shows
// nothing, because the kernel of a process that hangs still accepts it.
func (p *peer) isConnected() bool { return !p.gone.Load() && !p.silent.Load() }

// link returns the connection for a status.
func (p *peer) link() Link {
	return Link{
		Name: p.masterName.Load().(string), Address: p.address, Connected: p.isConnected(),
		State: p.state.Load().(string), Heard: began.Add(time.Duration(p.heard.Load())), Bytes: p.bytes.Load(),
	}
}

// holds returns the physical offset up to which a connected slave has the log, in memory or on disk; -1: unknown. It is
// always unknown for slaves that use RocketMQ's protocol: any client can report an offset.
func (p *peer) holds(flushed bool) int64 {
	if p.protocol == RocketMQ || p.gone.Load() {
		return -1
	}
	if flushed {
		return p.flushed.Load()
	}
	return p.written.Load()
}

// slave returns the status of a slave whose master's log ends at written.
func (p *peer) slave(written int64, eligible bool) Slave {
	s := Slave{Name: p.name, Protocol: p.protocol.String(), Link: p.link(), Eligible: eligible}
	if n := p.written.Load(); n >= 0 {
		behind := max(0, written-n)
		s.Written, s.Behind, s.Complete = &n, &behind, behind == 0 && s.Connected
	}
	if n := p.flushed.Load(); n >= 0 {
		s.Flushed = &n
	}
	return s
}
