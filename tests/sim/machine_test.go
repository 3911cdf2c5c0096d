//go:build linux

package sim_test

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/node/peers"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/logtest"
	"github.com/warmlog/warmlog/internal/testing/memlease"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/schedule"
	"github.com/warmlog/warmlog/tests/sim/internal/simrt"
)

// delayLevels are those of all stores and schedulers.
var delayLevels = []time.Duration{time.Second, 8 * time.Second}

// threshold is the distance from the end of a log at which a record counts as a backlog, in bytes.
const threshold = 16 << 10

// machine outlasts the processes of its node.
type machine struct {
	// hasRefusingPath is set if a path of the machine may have refused connections since its node got a term.
	hasRefusingPath bool
	// isPeer is set while its node starts as in package cluster.
	isPeer bool

	disk
	r    *run
	name string
	ip   netip.Addr
	// clientAddress stays when the machine gets another name and address.
	clientAddress string

	skew, formerSkew time.Duration  // of its clock
	settings         []clockSetting // of its clock, the oldest first
	syncTime         time.Duration  // beyond the millisecond that each sync takes
	leaseFault       memlease.Fault
	bucketFault      bucketFault
	backup           string // the directory of its last backup, or nothing
	// backupLog belongs to that backup, and restoredLog to the one from which the machine has its store.
	backupLog, restoredLog lineage
	// isForgotten is set while the group need not know what its disk has: see [run.mustAsk].
	isForgotten bool
	// isRebuilt is set once it has lost its log or has started over, so that it has copied the log of another node.
	isRebuilt bool
	wasCopied bool    // it has had a copy of the files of a store
	reign     *reign  // nil unless it is a master
	stages    []stage // of its log, the oldest first

	process *process // from before Open until after Close
	serving *process // nil while it serves no clients
}

// process is a node with its scheduler, and with the consumers that run in the same program.
type process struct {
	*node.Node
	*machine
	scheduler *schedule.Scheduler
	state     node.State
	started   time.Time
	network   tapped
	lease     *memlease.Client
	voter     *checkedLease // nil unless the run has voters
	// member and wiring are those of package peers, while the voter shares the port of the node.
	member *peers.Member
	wiring replication.Options

	ctx    context.Context
	cancel context.CancelFunc
	loops  sync.WaitGroup

	promises []promise // that are not safe yet
	growth   growth    // of its log

	isDead  bool // nothing counts that it does from now on
	remains image
	// hasLostFiles is set once its files are moved away. Its readers may then fail, or miss its last messages.
	hasLostFiles bool
	// trap is called in a sync, when syncsLeft has become 0.
	trap      func()
	syncsLeft int
}

func newMachine(r *run, index int) *machine {
	name := string(rune('a' + index))
	return &machine{
		disk: newDisk(filepath.Join(os.TempDir(), name), r.hasFault("power-cut")),
		r:    r, name: name, clientAddress: name, ip: netip.AddrFrom4([4]byte{10, 0, 0, byte(1 + index)}),
		settings: []clockSetting{{}},
	}
}

func (m *machine) address() string { return netip.AddrPortFrom(m.ip, 10912).String() }

// storeOptions returns the options that all users of the store share.
func (m *machine) storeOptions() warmlog.Options {
	o := warmlog.Options{
		SegmentSize: m.r.segment, QueueFileSize: 20 * 100, IndexEntries: 256, DelayLevels: delayLevels,
		Policy: getmessage.Distance, ReadAheadBytes: 2 << 20,
		Clock: func() time.Time { return time.Now().Add(m.skew) },
	}
	o.Memory.Bytes = threshold // a short backlog is read from a slave
	return o
}

func (p *process) options() node.Options {
	r, first := p.r, p.r.machines[0]
	o := node.Options{ClientAddress: p.clientAddress, Store: p.storeOptions(), RoleChanged: p.roleChanged}
	o.Logger = p.logger()
	o.Replication.Logger = logtest.New(o.Logger.Handler()) // readLog must notice a start-over at once
	o.Store.Durability, o.Store.PauseRetention = r.durability, true
	parts.SetupOf(&o.Store).PausesForStart = true // so that an empty slave copies only what its limits keep
	parts.SetupOf(&o.Store).ScrubPeriod = scrubPeriod
	o.Store.Retention = r.limits.own[p.machine]
	o.Store.Retention.Interval = 2 * time.Second
	if r.window > 0 {
		o.Store.Deduplication = warmlog.Deduplication{Window: r.window, MaxBytes: 256 << 10}
	}
	ro := &o.Replication
	ro.Name = p.name
	if !r.isLone() {
		ro.Listen, ro.Acks, ro.DeadAfter = p.address(), r.acksOption(), r.deadAfter
	}
	ro.Network, ro.Secret = p.network, []byte(sharedSecret)
	if p.member != nil {
		ro.Address, ro.NoRocketMQ = p.wiring.Address, true
		ro.Network, ro.Init, ro.Replicas = p.wiring.Network, p.wiring.Init, p.wiring.Replicas
		ro.Lease = peerLease{p.voter}
	} else if r.hasLease() {
		ro.Lease, ro.Init = p.lease, p.machine == first && r.lastEpoch == 0
		if r.hasVoters {
			ro.Lease = p.voter
		}
	} else {
		for _, other := range r.except(p.machine) {
			ro.Replicas = append(ro.Replicas, other.address())
		}
		if p.machine != first {
			ro.Master = replication.At(first.address())
		}
	}
	for _, change := range r.options {
		change(p.machine, &o)
	}
	return o
}

// sharedSecret protects the ports of all nodes and voters.
const sharedSecret = "the secret of the simulation"

// aloneWith returns the options of a node outside the group. Its files may name other nodes, which it must not dial.
func (r *run) aloneWith(store warmlog.Options, logger *slog.Logger) node.Options {
	o := node.Options{Store: store, Logger: logger}
	o.Replication.Network = r.newOutsider()
	return o
}

func (p *process) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(&p.r.trace, &slog.HandlerOptions{ReplaceAttr: p.readLog})).With("node", p.name)
}

// readLog shortens the times in the log output of the node, and notices when the node starts over.
func (p *process) readLog(_ []string, a slog.Attr) slog.Attr {
	if a.Key == slog.TimeKey {
		return slog.String("at", time.Now().Format("04:05.000"))
	}
	if a.Key == slog.MessageKey && strings.HasSuffix(a.Value.String(), "which starts over") {
		p.isRebuilt = true
	}
	return a
}

func (p *process) roleChanged(s node.State) {
	if p.isDead {
		return
	}
	p.state = s
	p.r.observe()
	if s.Role == node.Master {
		p.r.lastEpoch = max(p.r.lastEpoch, s.Epoch)
	}
	p.r.note("%s is %s in epoch %d, its master is %q", p.name, s.Role, s.Epoch, s.Master.Name)
}

// isCurrentMaster reports whether the node is a master that accepts messages, and that no other one has replaced.
func (p *process) isCurrentMaster() bool {
	s := p.Status()
	return !p.isDead && s.Replication.Accepts && s.Epoch >= p.r.lastEpoch
}

// start opens the node, unless it runs.
func (m *machine) start() {
	if m.process == nil {
		m.boot().open()
	}
}

// boot returns a process that has not opened its node yet.
func (m *machine) boot() *process {
	m.r.note("%s starts", m.name)
	p := &process{machine: m, network: m.r.tap(m.ip), lease: m.r.leases.Client(m.r.ttl)}
	p.started = time.Now()
	p.lease.SetFault(m.leaseFault)
	p.ctx, p.cancel = context.WithCancel(m.r.ctx)
	m.dateFiles()
	m.process = p
	return p
}

func (p *process) open() {
	var err error
	if p.r.hasVoters {
		err = p.openVoter()
	}
	if err == nil {
		p.Node, err = node.Open(p.ctx, p.dir, p.options())
	}
	if err == nil {
		p.scheduler, err = schedule.Open(p.Store(), schedule.Options{Levels: schedule.Levels{Delays: delayLevels}})
	}
	switch {
	case p.isDead:
	case err == nil:
		for _, loop := range p.r.loops {
			loop(p)
		}
		if !p.isDead { // opening a group can wait for a sync, and clients use the groups
			p.serving = p
		}
		p.Store().ResumeRetention() // its groups are open
	case p.isFull && p.isNew() && (errors.Is(err, warmlog.ErrNoSpace) || fsutil.NoSpace(err)):
		p.r.note("%s finds no space for a new store", p.name)
		_ = p.close()
	default:
		p.r.abort("opens", "%s: %v", p.name, err)
	}
}

// isNew reports whether the node has never run on this disk.
func (m *machine) isNew() bool {
	_, err := os.Stat(layout.Store(m.dir).Replication())
	return err != nil
}

// wipe removes the store of a stopped machine.
func (m *machine) wipe() {
	check(os.RemoveAll(m.dir))
	m.loseFrom(0)
	m.isRebuilt, m.restoredLog = true, lineage{}
}

// stop ends the process in an orderly way, if it runs.
func (m *machine) stop() {
	if p := m.process; p != nil {
		m.r.note("%s stops", m.name)
		isPlanned := p.reachesAll()
		err := p.close()
		if err != nil && !m.isFull {
			m.r.abort("closes", "%s: %v", m.name, err)
		}
		if isPlanned && err == nil {
			keepAll(p.promises, p.epoch())
		}
	}
}

func (p *process) close() (err error) {
	p.serving = nil
	p.cancel()
	hangs := time.AfterFunc(5*time.Minute, func() { p.r.abort("closes", "%s hangs", p.name) })
	defer hangs.Stop()
	p.loops.Wait()
	if p.scheduler != nil {
		err = p.scheduler.Close()
	}
	if p.Node != nil {
		err = errors.Join(err, p.Close())
		p.countCache()
	}
	if p.member != nil {
		err = errors.Join(err, p.member.Close())
	} else if p.voter != nil {
		err = errors.Join(err, p.voter.Close())
	}
	p.network.Kill()
	p.lease.Close()
	p.r.observe()
	p.process = nil
	p.r.observe()
	return err
}

// crash ends the process at once: in one of its next syncs, or between two. A node that is down crashes while it opens.
func (m *machine) crash(isPowerCut bool) {
	p, isDown := m.process, m.process == nil
	if isDown {
		p = m.boot()
	}
	died := make(chan struct{})
	die := sync.OnceFunc(func() {
		p.die(isPowerCut)
		close(died)
	})
	p.trap, p.syncsLeft = die, 1+m.r.plan.IntN(10)
	patience := time.After(pick(m.r.plan, 0, 4*time.Second))
	if isDown {
		p.open()
	}
	select {
	case <-died:
	case <-patience:
		die()
	}
	p.bury(isPowerCut)
}

// kill ends a running process now.
func (m *machine) kill() {
	p := m.process
	p.die(false)
	p.bury(false)
}

// bury returns the disk to the moment of the death. Goroutines cannot be killed, so the node first closes unheard.
func (p *process) bury(isPowerCut bool) {
	narrow := p.widen()
	_ = p.close()
	p.restore(p.remains)
	if isPowerCut {
		p.reboot()
	}
	narrow()
}

func (p *process) die(isPowerCut bool) {
	simrt.Atomically(func() {
		p.r.observe()
		p.network.Kill()
		p.lease.Close()
		p.isDead, p.serving = true, nil
		p.r.observe()
		p.remains = p.capture(isPowerCut)
	})
	if isPowerCut {
		p.loseUnsynced()
		p.r.note("%s has a power cut", p.name)
	} else {
		p.r.note("%s is killed", p.name)
	}
}

// reboot makes the files durable, and the machine a newly started one. The nodes share one kernel, so this changes
// the start that the state of replication names.
func (m *machine) reboot() {
	defer m.syncAll()
	file := layout.Store(m.dir).ReplicationFile(nil)
	var state map[string]json.RawMessage
	if file.Read(&state) != nil || state == nil {
		return
	}
	for _, field := range []string{"boot", "mount"} {
		if len(state[field]) > len(`""`) {
			state[field] = []byte(`"before the power cut"`)
		}
	}
	check(file.Write(state))
}

// beforeSync lets a sync take time, and notes what it makes durable.
func (r *run) beforeSync(fd int, isWhole bool) {
	var s unix.Stat_t
	check(unix.Fstat(fd, &s))
	dateFile(fd)
	r.observe()
	for _, m := range r.machines {
		p := m.process
		if uint64(s.Dev) != m.device || p == nil || p.isDead {
			continue
		}
		// The backlog cache outlasts a restart only if the dates of the log are still those at the end of Close.
		if isClosing := p.ctx.Err() != nil; isClosing && r.hasCache && s.Mode&unix.S_IFMT == unix.S_IFDIR {
			simrt.Atomically(m.dateFiles)
		}
		var contents map[uint64]syncedFile
		simrt.Atomically(func() { contents = m.contents(fd, isWhole) })
		if p.syncsLeft--; p.syncsLeft == 0 {
			p.trap()
		}
		time.Sleep(time.Millisecond + m.syncTime)
		if !p.isDead {
			m.keep(contents)
		}
	}
}
