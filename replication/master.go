package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// master is the state of a node as the master of others.
type master struct {
	n *Node

	// open: messages are accepted. confirmed is the physical offset up to which enough slaves have the log, and eligible
	// the number of slaves for which an append can wait. Appends read them without a lock.
	open      atomic.Bool
	serves    atomic.Bool  // slaves can follow
	paused    atomic.Bool  // the leader hands over, or its role ends
	from      atomic.Int64 // physical offset of the first message after open was set last
	floor     atomic.Int64 // physical offset up to which the log is shown without slaves
	confirmed atomic.Int64
	eligible  atomic.Int64
	until     atomic.Int64 // with a lease, no other node begins an epoch before this clock time
	quorum    atomic.Pointer[core.Quorum]
	rise      atomic.Pointer[rise] // nil unless the number of slaves has risen since open was set last
	rejoinBy  atomic.Int64         // clock time until which appends wait for the slaves that a rise has disconnected
	asked     atomic.Int64         // the time of the last question, stored with mu held: see question.go
	due       chan struct{}        // signalled by an append that waits for the committer

	// closed is notified when open is reset. Each node waits for that all the time, and Node.changed would wake it for
	// each acknowledgement.
	closed wake.Point

	mu     sync.Mutex
	peers  map[string]*peer // the last connection of each slave, by name; guarded by mu
	slaves []core.Slave     // a buffer of count; guarded by mu
	// departures has the end of the last connection on which a slave has followed, by name. It is guarded by mu.
	departures map[string]departure
	departed   wake.Point // for a new one
	// joined has the values of peers after the last join, so that appends need no lock. It is stored with mu held.
	joined atomic.Pointer[[]*peer]

	showing lock                    // held while the high watermark is set to confirmed
	waiters atomic.Pointer[waiters] // of the last time as the master
	// rocketEnd is the physical offset up to which the logs of RocketMQ slaves are known to be equal to this one. Their
	// protocol reports the end of a log only. If this master has lost messages, a slave may still have them, and must not
	// continue after this log has grown beyond them.
	rocketEnd atomic.Int64
}

type counters struct{ refused, broken, late atomic.Int64 }

// acks returns the number of slaves that this node waits for as the master, or did when it led last.
func (m *master) acks() int { return m.quorum.Load().Acks }

// waitsForSlaves reports whether appends wait for slaves. It changes only while the master is not open.
func (m *master) waitsForSlaves() bool {
	q := m.quorum.Load()
	return m.n.o.Lease != nil || q.Acks > 0 || q.Rises
}

// attach makes the appends of the store depend on this master.
func (m *master) attach() {
	if m.waiters.Load().isClosed() { // the log may have been truncated since: new records confirm no earlier append
		m.waiters.Store(newWaiters(m.n.o.AckTimeout, m.n.log.Flushed))
	}
	ws := m.waiters.Load()
	held := func(ctx context.Context, end int64) (int, error) { return m.held(ctx, ws, end) }
	if !m.waitsForSlaves() {
		held = nil
	}
	m.n.log.SetReplicas(m.admit, held, tenure{m, ws})
	m.n.log.Retention.SetSlowestSlave(m.n.slowestSlave)
	m.n.log.Retention.SetSlowestExpectedSlave(m.n.slowestExpectedSlave)
	m.n.log.Retention.SetSlowestKnownSlave(m.n.slowestKnownSlave)
	m.n.log.Retention.SetLatestSlaveBegin(m.latestSlaveBegin)
	m.n.log.Retention.SetCorneredSlave(m.hasCorneredSlave)
}

// tenure is the time of a master in which appends wait with some waiters. It implements parts.Master.
type tenure struct {
	m  *master
	ws *waiters
}

func (t tenure) NeedsReplicas() bool { return t.m.confirmed.Load() <= t.m.n.log.Ends().Written }

func (t tenure) Commits() bool { return t.m.n.log.Flushed }

func (t tenure) BeginCommit() { signal(t.m.due) }

func (t tenure) AskReplicas() func(context.Context) error { return t.m.ask(t.ws) }

// serve lets slaves follow. continues: the log has every record that this node has ever sent.
func (m *master) serve(continues bool) {
	m.rocketEnd.Store(m.n.log.Ends().Written)
	if continues {
		m.rocketEnd.Store(never)
	}
	m.n.currency.set(0)
	m.serves.Store(true)
	m.n.changed.Changed()
}

// require sets the slaves that confirm records. When it returns, no record is confirmed by the earlier quorum.
func (m *master) require(q core.Quorum) {
	m.quorum.Store(&q)
	m.count()
}

// openLog makes the store accept messages.
func (m *master) openLog(ctx context.Context) error {
	n := m.n
	end := n.log.Ends().Written
	m.from.Store(end) // before the role: a caller that sees the role may use AcceptedFrom
	m.attach()
	m.floor.Store(never)
	if m.waitsForSlaves() {
		m.floor.Store(n.state.get().Policy.Shown)
	}
	if err := n.log.Lead(ctx, m.floor.Load()); err != nil {
		return err
	}
	m.mu.Lock() // else a concurrent count could store the offset of an earlier epoch again
	m.confirmed.Store(-1)
	m.mu.Unlock()
	m.rise.Store(nil)
	m.rejoinBy.Store(0)
	m.paused.Store(false)
	m.open.Store(true)
	m.count() // the slaves may have the whole log already
	n.o.Logger.Info("the master accepts messages", "epoch", n.state.get().Epochs.Last().Number, "from", end)
	n.changed.Changed()
	return nil
}

// close ends the time as the master.
func (m *master) close() {
	m.serves.Store(false)
	m.open.Store(false)
	m.limitCurrency()
	ws := m.waiters.Load()
	ws.lastHistory.CompareAndSwap(nil, new(m.n.newestEpochs()))
	ws.close()
	m.closed.Changed()
	m.n.changed.Changed()
}

// run counts the slaves from time to time, until ctx ends. The master accepts no messages afterwards.
func (m *master) run(ctx context.Context) {
	defer m.close()
	for ; ctx.Err() == nil; sleep(ctx, max(m.n.o.DeadAfter/4, time.Millisecond)) {
		m.count() // a slave can be silent
	}
}

// admit returns why no message can be appended now, or nil.
func (m *master) admit() error {
	// Before paused: a master that ends its role disconnects its slaves. They must not count as missing, because some
	// writes succeed without missing slaves.
	eligible := m.eligible.Load()
	switch acks := m.acks(); {
	case !m.n.leading.Load():
		if m.n.ctx.Err() != nil {
			return m.n.admitAfterClose()
		}
		return nil // the store itself refuses
	case !m.open.Load() || m.paused.Load():
		return m.admitWhileNotOpen()
	case m.n.o.Lease != nil && clock() >= m.until.Load():
		return ErrLeaseLost
	case eligible < int64(acks) && !m.awaitsRejoin(acks):
		return fmt.Errorf("%w: %d of %d%s; Node.SetAcks lowers the number of the group, "+
			"and Node.LowerAcks until they are back", m.tooFew(), eligible, acks, m.uncounted())
	}
	return nil
}

// tooFew returns ErrTooFew. It adds whether the last connection of some slave was that of a full one.
func (m *master) tooFew() error {
	for _, p := range *m.joined.Load() {
		if p.isFull {
			return fmt.Errorf("%w (%w)", ErrTooFew, parts.ErrFullSlave)
		}
	}
	return ErrTooFew
}

// uncounted explains why a connected slave does not count, if that is because of its protocol.
func (m *master) uncounted() string {
	for _, p := range *m.joined.Load() {
		if p.protocol == RocketMQ && !p.gone.Load() {
			return "; slaves that use RocketMQ's protocol never count"
		}
	}
	return ""
}

// admitWhileNotOpen is admit for a master that starts or is being closed. During Close, appends get the same result as
// after it.
func (m *master) admitWhileNotOpen() error {
	switch n := m.n; {
	case !n.closing.Load():
		return fmt.Errorf("%w: %s", ErrStarting, cmp.Or(n.driver.view().Waiting, "it changes its role"))
	case m.waitsForSlaves():
		return errClosedSlave
	default:
		return n.admitAfterClose()
	}
}

// held waits until enough slaves have the log up to a physical offset and consumers see it. It returns their number.
// A Flushed master has then synced it, too.
func (m *master) held(ctx context.Context, ws *waiters, end int64) (int, error) {
	if m.n.log.Flushed && ws.upTo.Load() < end {
		signal(m.due)
	}
	err := ws.wait(ctx, end)
	count := m.holders(end)
	switch {
	case err == nil:
		return max(count, m.acksAt(end)), nil // slaves that have confirmed it may have disconnected since
	case errors.Is(err, commitlog.ErrFailed):
		return 0, m.unconfirmed(ws, end, fmt.Errorf("flush up to %d: %w", end, err))
	case errors.Is(err, context.DeadlineExceeded):
		m.n.counters.late.Add(1)
	}
	err = fmt.Errorf("%w: log up to %d, by %d of %d: %w", ErrNotHeld, end, count, m.acks(), err)
	return count, m.unconfirmed(ws, end, err)
}

// unconfirmed adds the epoch of a record to the error of its wait.
func (m *master) unconfirmed(ws *waiters, end int64, err error) error {
	history := m.n.newestEpochs()
	if last := ws.lastHistory.Load(); last != nil { // the node may have those of another master by now
		history = *last
	}
	return &parts.UnconfirmedError{Epoch: history.At(end - 1), End: end, Err: err}
}

// awaitCopies is parts.Replication.AwaitCopies.
func (m *master) awaitCopies(ctx context.Context, end int64) error {
	lacks := func(p *peer) bool { return m.waitsFor(p, end) && p.holds(m.n.o.AckFlushed) < end }
	defer m.count() // so that the appends have their results, too
	return m.n.changed.Wait(ctx, func() bool { return !slices.ContainsFunc(*m.joined.Load(), lacks) })
}

// holders returns how many slaves have the log up to a physical offset.
func (m *master) holders(end int64) (count int) {
	for _, p := range *m.joined.Load() {
		if p.holds(m.n.o.AckFlushed) >= end {
			count++
		}
	}
	return count
}

// acked records an acknowledgement.
func (m *master) acked(p *peer, a ack) {
	p.written.Store(max(a.written, p.written.Load())) // several goroutines of the slave send acknowledgements
	p.flushed.Store(max(a.flushed, p.flushed.Load()))
	p.echo.Store(max(a.clock, p.echo.Load()))
	if promise := p.promise.Load(); promise > 0 && a.clock > 0 {
		p.promised.Store(a.clock + promise*19/20) // clocks can differ in speed
	}
	m.count()
	m.n.driver.noteAck()
}

// appendSlaves appends the connected slaves that can confirm records. The caller holds mu.
func (m *master) appendSlaves(all []core.Slave) []core.Slave {
	for _, p := range m.peers {
		if p.protocol == Warmlog && !p.gone.Load() {
			all = append(all, core.Slave{
				Member: core.Member{ID: p.id, Name: p.name, Address: p.serves}, Held: p.holds(m.n.o.AckFlushed),
				Since: core.Time(p.since), Heard: core.Time(p.heard.Load()), Promised: core.Time(p.promised.Load()),
				Echo: core.Time(p.echo.Load()),
			})
		}
	}
	return all
}

// count updates what appends read.
func (m *master) count() {
	n := m.n
	written := n.log.Ends().Written
	m.mu.Lock()
	q := m.quorum.Load()
	m.slaves = m.appendSlaves(m.slaves[:0])
	confirmed, eligible := q.Confirmed(m.slaves), q.Live
	ws := m.waiters.Load()
	if m.open.Load() && ws.unreplaced.Load() < m.asked.Load() {
		ws.unreplaced.Store(max(ws.unreplaced.Load(), min(int64(q.Unreplaced(m.slaves)), m.asked.Load())))
	}
	if q.Elected {
		m.until.Store(int64(q.ValidUntil(m.slaves)))
	} else {
		confirmed = max(confirmed, m.confirmed.Load()) // records stay confirmed if a slave disconnects
		for _, p := range m.peers {
			if m.waitsFor(p, written) {
				eligible++
			}
		}
	}
	m.confirmed.Store(confirmed)
	m.eligible.Store(int64(eligible))
	if eligible >= q.Acks {
		m.rejoinBy.Store(0)
	}
	m.mu.Unlock()
	defer n.changed.Changed()
	if m.waitsForSlaves() && m.open.Load() {
		m.show()
	}
	m.renewCurrency()
}

// show moves the high watermark to the end of the confirmed records, and releases their appends.
func (m *master) show() {
	m.showing.lock()
	defer m.showing.unlock()
	confirmed, ws := m.confirmed.Load(), m.waiters.Load()
	complete := confirmed
	if m.n.log.Flushed {
		complete = min(confirmed, m.n.log.Appender.Durable())
	}
	if complete < ws.upTo.Load() { // first, or an append would return while the lower limit hides its record
		ws.confirm(complete)
	}
	_ = m.n.log.SetVisibleLimit(max(m.floor.Load(), confirmed)) // a disk that fails here fails appends, too
	ws.confirm(complete)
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
		if m.n.o.Lease != nil && p.id != "" && other.id == p.id && other.name != p.name && !other.gone.Load() {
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
	if old := m.peers[p.name]; old != nil {
		p.takeTicketLocked(old)
	}
	delete(m.peers, p.host()) // see part
	m.peers[p.name] = p
	m.joined.Store(new(slices.Collect(maps.Values(m.peers))))
	m.mu.Unlock()
	m.count()
	return nil
}

// part records that the connection of a slave has ended. The status keeps the last one of each slave, but not
// without limit. RocketMQ's slaves have no names: it keeps the last one of each host that was refused.
func (m *master) part(p *peer, why error) {
	m.mu.Lock()
	p.end(why) // with the lock, so that retention finds either the connection or the departure
	m.noteDepartureLocked(p)
	if p.protocol == RocketMQ {
		delete(m.peers, p.name)
		if errors.Is(why, errRefused) || errors.Is(why, errWire) || errors.Is(why, errGone) {
			m.peers[p.host()] = p
		}
	}
	for name, one := range m.peers {
		if len(m.peers) > 2*m.n.o.MaxLinks && one.gone.Load() {
			delete(m.peers, name)
		}
	}
	m.mu.Unlock()
	m.departed.Changed()
	m.count()
}
