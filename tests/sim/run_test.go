//go:build linux

package sim_test

import (
	"cmp"
	"context"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/memlease"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/tests/sim/internal/simrt"
)

const (
	latency = time.Millisecond // of the network, in each direction
	rounds  = 4
)

// run is the simulation of one seed. It has no lock: its goroutines share one processor, and lose it only where they
// wait or lock a mutex.
type run struct {
	config
	hasSetAcks bool // an operator has replaced the default
	history
	aim string // the only drill of the run; empty: any
	// plan selects the configuration and the faults, so a seed keeps them when the code changes. Clients use the
	// functions of package rand, which the runtime has seeded.
	plan     *rand.Rand
	ctx      context.Context
	network  *memnet.Network
	leases   *memlease.Server
	grant    grant
	machines []*machine

	// Features add to these.
	options      []func(*machine, *node.Options)
	preparations []func(context.Context, *process) error
	loops        []func(*process)
	clients      []func()
	preludes     []func() // run just before each fault of a storm
	topics       []*topic
	goals        []goal
	rules        []rule
	limits       limits
	archive      *archiving // nil: the run has none
	catalogue    *catalogue // likewise
	tables       *tables    // likewise
	hasCache     bool       // the nodes write and read the backlog cache

	round      round
	weak       []period             // in which the group may lose what it has acknowledged
	lastEpoch  int64                // the highest in which a master has accepted messages
	reigns     []*reign             // in the order of their beginnings
	observed   time.Time            // when the simulation has last looked at the logs
	busy       int                  // operations under way
	born       map[string]time.Time // when each message was made, by ID
	messages   int                  // that were made
	moves      int                  // of machines to new addresses
	isEtcdDown bool
	hasBadPath bool // between nodes
	// mayRepeat are the messages that may be stored twice, because a node may have forgotten their keys.
	mayRepeat map[string]bool
	// wasRetried are the messages that were sent again after an attempt that may have stored them.
	wasRetried map[string]bool
}

// round is a storm of faults or a drill, and the checks after it.
type round struct {
	began      time.Time
	rested     time.Time // since when the clients rest
	isStorm    bool
	traceFrom  int           // the length of the trace when the storm began
	slowdown   time.Duration // multiplies the pauses of clients
	maxPause   time.Duration // of a producer; 0: no limit
	mustAccept bool          // the master refuses no append
	damaged    *machine      // has lost records that it had acknowledged
	damagedAt  time.Time     // the last time
	corrupted  []string      // the IDs of the messages with a corrupt record
	reporters  []*machine    // have had the fault messages-lost

	hasFault            bool
	hasCorruption       bool
	hasLostMaster       bool // in a drill
	areClientsPaused    bool
	areConsumersStopped bool
}

func newRun(seed uint64) *run {
	plan := rand.New(rand.NewPCG(seed, 0))
	r := &run{
		config: newConfig(plan).withSize(sizeOf(seed)), history: newHistory(), plan: plan, ctx: context.Background(),
		network: memnet.New(latency), leases: memlease.NewServer(),
		born: map[string]time.Time{}, mayRepeat: map[string]bool{}, wasRetried: map[string]bool{},
		limits: limits{own: map[*machine]warmlog.Retention{}}, aim: cmp.Or(*onlyDrill, aims[seed]),
	}
	if usesForwarding(seed) {
		r.config = r.withForwarding()
	}
	if usesTables(seed) {
		r.config = r.withTables(plan)
	}
	if seed%archiveEvery == 0 && !isOmitted("archive") {
		r.config = r.withArchive(plan)
	}
	if usesCache(seed) {
		r.config = r.withCache()
	}
	if watchesPage(seed) {
		r.features = append(r.features, feature{name: "status-page", add: addStatusPage})
	}
	if hasIdleGroups(seed) {
		r.features = append(r.features, feature{name: "idle-groups", add: addIdleGroups})
	}
	if r.hasLease() && r.nodes == 3 && seed%votersEvery == 0 && !isOmitted("voters") {
		r.hasVoters, r.ttl = true, votersTTL
	}
	r.hasDefaultAcks = r.usesDefaultAcks(seed)
	for i := range r.nodes {
		r.machines = append(r.machines, newMachine(r, i))
	}
	simrt.BeforeSync(r.beforeSync)
	for _, f := range r.features {
		f.add(r)
	}
	return r
}

func (r *run) simulate() {
	r.round = round{began: time.Now(), slowdown: 1, areClientsPaused: true}
	r.repair()
	for _, prepare := range r.preparations {
		if err := r.atMaster(prepare); err != nil {
			r.abort("available", "a new group refuses its first request: %v", err)
		}
	}
	for _, client := range r.clients {
		go client()
	}
	storms := r.plan.IntN(2)
	for i := range rounds {
		r.round = round{began: time.Now(), slowdown: pick[time.Duration](r.plan, 1, 1, 1, 8)}
		time.Sleep(r.upTo(8 * time.Second))
		if i%2 == storms {
			r.storm()
		} else {
			r.drill()
			r.repair()
			r.drill()
		}
		r.repair()
		r.settle()
		collectGarbage()
	}
	for _, m := range r.machines {
		m.stop()
	}
}

// collectGarbage runs the collector while no other goroutine can run. Otherwise it would change their order.
func collectGarbage() {
	synctest.Wait()
	runtime.GC()
}

// upTo returns a time by the plan.
func (r *run) upTo(limit time.Duration) time.Duration {
	return time.Duration(r.plan.Int64N(int64(limit)))
}

// except returns the other machines.
func (r *run) except(m *machine) []*machine {
	return slices.DeleteFunc(slices.Clone(r.machines), func(other *machine) bool { return other == m })
}

// running returns the processes that serve clients.
func (r *run) running() (all []*process) {
	for _, m := range r.machines {
		if m.serving != nil {
			all = append(all, m.serving)
		}
	}
	return all
}

// leader returns the running master with the highest epoch, or nil.
func (r *run) leader() (best *process) {
	for _, p := range r.running() {
		if p.state.Role == node.Master && (best == nil || p.state.Epoch > best.state.Epoch) {
			best = p
		}
	}
	return best
}
