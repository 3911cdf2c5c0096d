package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"os/signal"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
)

// replicaVariable in the environment makes this program a replica. It then reads a replicaPlace and commands from its
// input, and prints reports, all as JSON.
const replicaVariable = "WARMLOG_PEERS_REPLICA"

const (
	// appendLimit is longer than the default timeout of an append in either subject.
	appendLimit = 10 * time.Second
	// forwardLimit ends an append that would wait through any fail-over, so that a lasting wait counts as a failure.
	forwardLimit = time.Minute
	// maxAppends exceeds the appends of one process, so that a restarted replica repeats no number.
	maxAppends = 1 << 32
	// leadPoll is how often a follower checks whether it has become the leader. It adds to the pause that is measured.
	leadPoll = 500 * time.Microsecond
	// Under full load, a report for each append would take much of the processor. So a process reports only one of
	// reportEvery acknowledgements, and those that took longer than slowAppend.
	reportEvery = 256
	slowAppend  = 20 * time.Millisecond
)

// A replica is one of three members of a cluster that elects its leader, with default timeouts.
type replica interface {
	leads() bool
	// epoch grows with each election of a leader. It is 0 if the subject does not report that.
	epoch() int64
	// coordinates reports whether this process leads the voters, or the meta group.
	coordinates(ctx context.Context) bool
	// whole reports, at the leader, whether all replicas keep up.
	whole(ctx context.Context) bool
	// stepDown lets another replica lead, and leaves the coordinator where it is.
	stepDown(ctx context.Context) error
	// append returns when two replicas have the record. It makes one attempt. Calls may be concurrent.
	append(ctx context.Context, record []byte) error
	// read visits, at the leader, all records that a consumer gets.
	read(ctx context.Context, visit func([]byte)) error
	// stop does what the subject's server does at SIGTERM.
	stop() error
}

// replicaPlace is where a replica runs.
type replicaPlace struct {
	Subject   string
	Dir       string
	Index     int
	Addresses []string      // at which the replicas elect their leader
	Apart     bool          // the role of the coordinator must not move to the leader
	Rest      time.Duration // limits the random time between two appends of a writer
	FullLoad  bool          // the replica deletes old records, and reports only a sample of its appends
	Restarts  int           // of this replica so far
	Service   *servicePlan  `json:",omitzero"` // if it is set, Subject is one of serviceSubjects

	delay time.Duration // see clusterPlace
}

// A command goes to the process of a replica, which reports one answer.
type command string

const (
	tellState    command = "tell its state"
	stepDown     command = "step down"
	startWriters command = "start its writers" // they begin when the replica leads
	stopWriters  command = "stop its writers"  // their pending appends are reported before the answer
	listRecords  command = "list its records"

	writeAnywhere command = "start its writers in any role"
)

// A report is either the result of an append, or an answer.
type report struct {
	Append *appendResult `json:",omitzero"`
	Answer answer        `json:",omitzero"`
}

type appendResult struct {
	Number  int // of the record; unique among all processes
	Ended   time.Time
	Took    time.Duration
	Omitted int    `json:",omitzero"` // earlier acknowledgements without a report of their own
	Error   string `json:",omitzero"`
}

type answer struct {
	State  replicaState  // for tellState
	Stored []int         // for listRecords and stopWorkers: the numbers of the intact records
	Count  int           // for the commands of a service that count or append
	Reads  int           // for a load of gets
	Took   time.Duration // for the commands that run a load
	Error  string
}

type replicaState struct {
	Leads, Coordinates, Whole bool
	Epoch                     int64
}

// becomeReplica does not return if the environment asks for a replica.
func becomeReplica() {
	if os.Getenv(replicaVariable) == "" {
		return
	}
	if err := runReplica(); err != nil {
		log.Fatal(err)
	}
	os.Exit(0)
}

// runReplica executes commands until SIGTERM.
func runReplica() error {
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer cancel()
	input := json.NewDecoder(os.Stdin)
	var place replicaPlace
	if err := input.Decode(&place); err != nil {
		return fmt.Errorf("%s is set, but the input describes no replica: %w", replicaVariable, err)
	}
	d := replicaDriver{place: place}
	if err := d.open(ctx); err != nil {
		return err
	}
	commands := make(chan command)
	go func() {
		for c := command(""); input.Decode(&c) == nil; {
			commands <- c
		}
	}()
	for {
		select {
		case c := <-commands:
			report{Answer: d.execute(ctx, c)}.print()
		case <-ctx.Done():
			d.writers.Wait()
			return d.stop()
		}
	}
}

// print uses one write without a buffer, so that reports do not mix, and a kill loses none that was printed.
func (r report) print() {
	if err := json.NewEncoder(os.Stdout).Encode(r); err != nil {
		log.Fatal(err)
	}
}

// An executor has the commands that only a service knows.
type executor interface {
	execute(ctx context.Context, c command) answer
}

// A replicaDriver uses the replica of this process as the commands say.
type replicaDriver struct {
	replica
	service  executor // nil unless the place has a Service
	place    replicaPlace
	appends  atomic.Int64
	omitted  atomic.Int64 // acknowledgements since the last report
	stopping atomic.Bool
	writers  sync.WaitGroup
}

func (d *replicaDriver) open(ctx context.Context) (err error) {
	isOwn := func(s subject) bool { return s.name == d.place.Subject }
	if d.place.Service == nil {
		d.replica, err = subjects[slices.IndexFunc(subjects, isOwn)].openReplica(ctx, d.place)
		return err
	}
	own, plan := serviceSubjects[slices.IndexFunc(serviceSubjects, isOwn)], *d.place.Service
	if plan.Keys > 0 {
		t, err := own.openTable(ctx, d.place)
		d.replica, d.service = t, newTableDriver(t, plan)
		return err
	}
	s, err := own.openService(ctx, d.place)
	d.replica, d.service = s, &serviceDriver{service: s, plan: plan}
	return err
}

func (d *replicaDriver) execute(ctx context.Context, c command) (a answer) {
	switch c {
	case tellState:
		leads := d.leads()
		a.State = replicaState{Leads: leads, Whole: leads && d.whole(ctx), Coordinates: d.coordinates(ctx)}
		a.State.Epoch = d.epoch()
	case stepDown:
		a.Error = textOf(d.stepDown(ctx))
	case startWriters:
		d.writers.Go(func() { d.writeOnceLeading(ctx) })
	case writeAnywhere:
		d.startSteadyWriters(ctx)
	case stopWriters:
		d.stopping.Store(true)
		d.writers.Wait()
	case listRecords:
		pattern := newRecords(1, tableSize)[0]
		a.Error = textOf(d.read(ctx, func(record []byte) {
			if matches(record, pattern) {
				a.Stored = append(a.Stored, number(record))
			}
		}))
	default:
		return d.service.execute(ctx, c)
	}
	return a
}

// writeOnceLeading starts the writers when the replica leads. A writer checks the role again only after a failure,
// because it would otherwise skip exactly the appends that the replica refuses.
func (d *replicaDriver) writeOnceLeading(ctx context.Context) {
	records := newRecords(manyWriters, tableSize)
	if !d.awaitLead(ctx) {
		return
	}
	for _, record := range records {
		d.writers.Go(func() {
			for goesOn := true; goesOn; {
				if d.write(ctx, record, appendLimit) {
					goesOn = d.pause(ctx, jitter(d.place.Rest))
				} else {
					goesOn = d.awaitLead(ctx)
				}
			}
		})
	}
}

// startSteadyWriters starts this replica's share of the writers. They go on whatever its role is.
func (d *replicaDriver) startSteadyWriters(ctx context.Context) {
	for w := d.place.Index; w < manyWriters; w += replicas {
		d.writers.Go(func() {
			for record := newRecords(1, tableSize)[0]; d.pause(ctx, jitter(d.place.Rest)); {
				d.write(ctx, record, forwardLimit)
			}
		})
	}
}

// awaitLead pauses at least once, until the replica leads. It returns false if the writers must stop.
func (d *replicaDriver) awaitLead(ctx context.Context) bool {
	for d.pause(ctx, leadPoll) {
		if d.leads() {
			return true
		}
	}
	return false
}

// pause returns false if the writers must stop.
func (d *replicaDriver) pause(ctx context.Context, length time.Duration) bool {
	return wake.Pause(ctx, length) && !d.stopping.Load()
}

// jitter returns a random duration up to a limit, which may be 0.
func jitter(limit time.Duration) time.Duration { return rand.N(max(0, limit) + 1) }

// write makes one append, and reports its result.
func (d *replicaDriver) write(ctx context.Context, record []byte, limit time.Duration) (acknowledged bool) {
	n := (d.place.Restarts*maxAppends+int(d.appends.Add(1)))*replicas + d.place.Index
	setNumber(record, n)
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	start := time.Now()
	err := d.append(limited, record)
	end := time.Now()
	if err != nil && ctx.Err() != nil {
		return false // The writer has given the append up at SIGTERM, which is no failure of the subject.
	}
	a := appendResult{Number: n, Ended: end, Took: end.Sub(start), Error: textOf(err)}
	if err == nil && d.place.FullLoad {
		if a.Took < slowAppend && n%reportEvery != 0 {
			d.omitted.Add(1)
			return true
		}
		a.Omitted = int(d.omitted.Swap(0))
	}
	report{Append: &a}.print()
	return err == nil
}

func textOf(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
