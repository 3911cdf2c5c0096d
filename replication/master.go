package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/getmessage"
)

// master is the state of a node as the master of others.
type master struct {
	n *Node

	// open: messages are accepted. confirmed is the physical offset up to which enough slaves have the log, and eligible
	// the number of slaves for which an append can wait. Appends read them without a lock.
	open      atomic.Bool
	serves    atomic.Bool  // slaves can follow
	from      atomic.Int64 // physical offset of the first message after open was set last
	confirmed atomic.Int64
	eligible  atomic.Int64

	mu    sync.Mutex
	peers map[string]*peer // the last connection of each slave, by name; guarded by mu

	showing sync.Mutex   // held while the high watermark is set to confirmed
	shown   atomic.Int64 // the value of confirmed for which it was set last
	// rocketEnd is the physical offset up to which the logs of RocketMQ slaves are known to be equal to this one. Their
	// protocol reports the end of a log only. If this master has lost messages, a slave may still have them, and must not
	// continue after this log has grown beyond them.
	rocketEnd atomic.Int64
	// compared is set if the starting master has copied what it lacked from all other nodes.
	compared atomic.Bool
}

type counters struct{ refused, broken, late atomic.Int64 }

// accept makes the master accept messages. They belong to a new epoch if newEpoch is set, or if another node has begun the
// last one.
func (m *master) accept(ctx context.Context, newEpoch bool) error {
	if err := m.beginEpoch(newEpoch, 0); err != nil {
		return err
	}
	return m.openLog(ctx)
}

// beginEpoch begins an epoch with a number of at least minNumber, if newEpoch is set or another node has begun the last one.
// It removes a batch of which the log has only a part. Slaves can follow then.
func (m *master) beginEpoch(newEpoch bool, minNumber int64) error {
	n := m.n
	ends, st := n.log.Ends(), n.state.get()
	end := ends.Whole
	own := st.Own == st.Epochs.last().ID
	// Slaves may have that part, too, and remove it only for a new epoch. After a power cut, a slave that was not
	// compared may have all of the batch, and more: it must keep that.
	newEpoch = newEpoch || end < ends.Written && (m.compared.Load() || !n.suspect.Load())
	if begin := newEpoch || len(st.Epochs) == 0 || !own; begin || st.Incomplete > 0 {
		err := n.state.update(func(s *state) {
			if s.Incomplete = 0; begin {
				s.Epochs = s.Epochs.begin(end, minNumber)
				s.Own, s.Elected = s.Epochs.last().ID, s.Elected || n.election != nil
			}
		})
		if err != nil {
			return err
		}
	}
	if end < ends.Written {
		n.o.Logger.Warn("the last batch is incomplete, and is moved to quarantine", "from", end, "to", ends.Written)
		if err := n.log.Truncate(n.ctx, end); err != nil {
			return err
		}
	}
	if err := n.trustLog(); err != nil {
		return err
	}
	m.rocketEnd.Store(end)
	if !newEpoch && own && !n.crashed { // nothing was lost
		m.rocketEnd.Store(never)
	}
	m.serves.Store(true)
	n.changed.Changed()
	return nil
}

// openLog makes the store accept messages.
func (m *master) openLog(ctx context.Context) error {
	n := m.n
	end := n.log.Ends().Written
	m.from.Store(end) // before the role: a caller that sees the role may use AcceptedFrom
	if err := n.log.SetRole(ctx, getmessage.Master); err != nil {
		return err
	}
	m.confirmed.Store(-1)
	m.shown.Store(-1)
	if n.o.waitsForSlaves() {
		if err := n.log.SetVisibleLimit(end); err != nil { // SetRole has removed the limit
			return err
		}
	}
	m.open.Store(true)
	n.o.Logger.Info("the master accepts messages", "epoch", n.state.get().Epochs.last().Number, "from", end)
	n.changed.Changed()
	return nil
}

// close ends the time as the master.
func (m *master) close() {
	m.serves.Store(false)
	m.open.Store(false)
	m.n.changed.Changed() // ends waiting appends
}

// run counts the slaves from time to time, until ctx ends. The master accepts no messages afterwards.
func (m *master) run(ctx context.Context) {
	defer m.close()
	m.n.done.Go(func() { m.n.replaceFormer(ctx) })
	for ; ctx.Err() == nil; sleep(ctx, max(m.n.o.DeadAfter/4, time.Millisecond)) {
		m.count() // a slave can be silent
	}
}

// admit returns why no message can be appended now, or nil.
func (m *master) admit() error {
	o := &m.n.o
	switch {
	case !m.n.leading.Load():
		return nil // the store itself refuses
	case !m.open.Load():
		return m.admitWhileNotOpen()
	case m.n.election != nil && !m.n.election.valid():
		return ErrLeaseLost
	case m.eligible.Load() < int64(o.Acks):
		return fmt.Errorf("%w: %d of %d; slaves that use RocketMQ's protocol never count", ErrTooFew, m.eligible.Load(), o.Acks)
	}
	return nil
}

// admitWhileNotOpen is admit for a master that starts or is being closed. During Close, appends get the same result as
// after it.
func (m *master) admitWhileNotOpen() error {
	switch n := m.n; {
	case n.ctx.Err() == nil:
		return fmt.Errorf("%w: %s", ErrStarting, *n.starting.Load())
	case n.o.waitsForSlaves():
		return errClosedSlave
	default:
		return n.admitAfterClose()
	}
}

// held waits until enough slaves have the log up to a physical offset and consumers see it. It returns their number.
func (m *master) held(ctx context.Context, end int64) (int, error) {
	n := m.n
	done := func() bool { return min(m.confirmed.Load(), m.shown.Load()) >= end }
	// Slaves that have confirmed the message may have disconnected since.
	confirmers := func() int { return max(m.holders(end), n.o.Acks) }
	if done() {
		return confirmers(), nil
	}
	ctx, cancel := context.WithTimeout(ctx, n.o.AckTimeout)
	defer cancel()
	reached := false // with a lease, confirmed can fall again
	err := n.changed.Wait(ctx, func() bool {
		reached = done()
		return reached || !m.open.Load()
	})
	count := m.holders(end)
	switch {
	case reached || done(): // confirmed is not enough: the high watermark stops when the master closes
		return confirmers(), nil
	case err == nil:
		err = ErrClosed
	case errors.Is(err, context.DeadlineExceeded):
		n.counters.late.Add(1)
	}
	return count, fmt.Errorf("%w: log up to %d, by %d of %d: %w", ErrNotHeld, end, count, n.o.Acks, err)
}

// holders returns how many slaves have the log up to a physical offset.
func (m *master) holders(end int64) (count int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.peers {
		if p.holds(m.n.o.AckFlushed) >= end {
			count++
		}
	}
	return count
}

// acked records an acknowledgement.
func (m *master) acked(p *peer, a ack) {
	before := p.holds(m.n.o.AckFlushed)
	p.written.Store(max(a.written, p.written.Load())) // several goroutines of the slave send acknowledgements
	p.flushed.Store(max(a.flushed, p.flushed.Load()))
	if m.n.election != nil && a.clock > 0 {
		p.promised.Store(a.clock + int64(m.n.election.promise()*19/20)) // clocks can differ in speed
	}
	advanced := p.holds(m.n.o.AckFlushed) != before
	if advanced {
		p.advanced.Store(clock())
	}
	if advanced || m.n.election != nil {
		m.count()
	}
}

// count updates what appends read.
func (m *master) count() {
	n := m.n
	written := n.log.Ends().Written
	m.mu.Lock()
	eligible, held := 0, make([]int64, 0, 8)
	for _, p := range m.peers {
		held = append(held, p.holds(n.o.AckFlushed))
		if m.waitsFor(p, written) {
			eligible++
		}
	}
	if n.election != nil {
		confirmed, others := n.election.count(m.peers)
		m.eligible.Store(int64(others))
		if others >= n.o.Acks { // the set can shrink while appends wait
			m.confirmed.Store(confirmed)
		}
	} else {
		m.eligible.Store(int64(eligible))
		// Confirmed offsets stay so if a slave disconnects.
		m.confirmed.Store(max(m.confirmed.Load(), nthHighest(n.o.Acks, held)))
	}
	m.mu.Unlock()
	defer n.changed.Changed()
	if n.o.waitsForSlaves() && m.open.Load() {
		m.showing.Lock()
		defer m.showing.Unlock()
		confirmed := m.confirmed.Load()
		_ = n.log.SetVisibleLimit(max(m.from.Load(), confirmed)) // a disk that fails here fails appends, too
		m.shown.Store(confirmed)
	}
}

// nthHighest returns the n-th highest offset, or -1 if there are fewer. It sorts them.
func nthHighest(n int, offsets []int64) int64 {
	if n < 1 || n > len(offsets) {
		return -1
	}
	slices.Sort(offsets)
	return offsets[len(offsets)-n]
}

// waitsFor reports whether an append can wait for a slave of a log that ends at written.
func (m *master) waitsFor(p *peer, written int64) bool {
	at := p.holds(false)
	return at >= 0 && written-at <= m.n.o.MaxBehind
}

// join registers the connection of a slave. It replaces an older one.
func (m *master) join(p *peer) error {
	m.mu.Lock()
	for _, other := range m.peers {
		if m.n.election != nil && p.id != "" && other.id == p.id && other.name != p.name && !other.gone.Load() {
			m.mu.Unlock()
			return &refusal{Reason: fmt.Sprintf("its store has the same identity as that of %q", other.name), Copied: true}
		}
	}
	if old := m.peers[p.name]; old != nil && !old.gone.Load() {
		if old.process != p.process {
			m.mu.Unlock()
			return fmt.Errorf("another node is connected as %q, from %s", p.name, old.address)
		}
		_ = old.close()
	}
	delete(m.peers, p.host()) // see part
	m.peers[p.name] = p
	m.mu.Unlock()
	m.count()
	return nil
}

// part records that the connection of a slave has ended. The status keeps the last one of each slave, but not
// without limit. RocketMQ's slaves have no names: it keeps the last one of each host that was refused.
func (m *master) part(p *peer, why error) {
	p.end(why)
	m.mu.Lock()
	if p.protocol == RocketMQ {
		delete(m.peers, p.name)
		if errors.Is(why, ErrRefused) || errors.Is(why, ErrWire) || errors.Is(why, errGone) {
			m.peers[p.host()] = p
		}
	}
	for name, one := range m.peers {
		if len(m.peers) > 2*m.n.o.MaxLinks && one.gone.Load() {
			delete(m.peers, name)
		}
	}
	m.mu.Unlock()
	m.count()
}
