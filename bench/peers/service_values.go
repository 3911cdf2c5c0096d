package main

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

// maxComparedKeys limits the keys that compare-and-sets use, because each run first reads their versions.
const maxComparedKeys = 1000

const fillTable command = "set each key"

// A valueTable is a replica with the last value of each key. A change returns when two replicas have synced it.
// Calls may be concurrent.
type valueTable interface {
	replica
	set(ctx context.Context, key string, value []byte) error
	// setIf fails unless the key has the expected version. It returns the new one.
	setIf(ctx context.Context, key string, value []byte, expected int64) (version int64, err error)
	// get may be answered by any replica.
	get(ctx context.Context, key string) (value []byte, version int64, err error)
	// changes returns the number of sets that this replica has applied.
	changes(ctx context.Context) (int, error)
}

// A leaderReader is a table with a second kind of get, which the leader answers.
type leaderReader interface {
	getFromLeader(ctx context.Context, key string) (value []byte, version int64, err error)
}

type getFunc func(ctx context.Context, key string) (value []byte, version int64, err error)

// A tableLoad is a number of callers, each of which repeats a call as soon as it has its answer.
type tableLoad struct {
	call       tableCall
	callers    int
	fromLeader bool // the gets are those of a leaderReader
}

type tableCall string

const (
	setCall   tableCall = "sets"
	setIfCall tableCall = "compare-and-sets"
	getCall   tableCall = "gets"
)

var tableLoads = []tableLoad{
	{call: setCall, callers: 1},
	{call: setCall, callers: manyWriters},
	{call: setIfCall, callers: manyWriters},
	{call: getCall, callers: 1},
	{call: getCall, callers: 1, fromLeader: true},
	{call: getCall, callers: manyWriters},
	{call: getCall, callers: manyWriters, fromLeader: true},
}

func (l tableLoad) name() string {
	if l.callers == 1 {
		return fmt.Sprint(l.call, ", 1 caller")
	}
	return fmt.Sprintf("%s, %d callers", l.call, l.callers)
}

func (l tableLoad) command() command { return command(fmt.Sprintf("run the load %+v", l)) }

// places returns the servicePlaces at which a subject runs the load.
func (l tableLoad) places(s subject) []string {
	switch {
	case !l.fromLeader:
		return servicePlaces
	case s.name == jetName:
		return []string{servicePlaces[0] + ", not direct"}
	}
	return nil
}

// tableRates fills the table of one new cluster, and runs each selected load at the leader and at a follower.
func (b *bench) tableRates(s subject) (rates []rate, err error) {
	if s.openTable == nil {
		return nil, nil
	}
	// Each load runs twice, and the warm-up counts for the period.
	plan := servicePlan{Period: b.period / 2, Keys: b.keys}
	err = b.withService(s, plan, func(g *processGroup, leader int) error {
		rates = nil
		if _, err := g.ask(leader, fillTable); err != nil {
			return err
		}
		if err := g.awaitRecords(b.keys); err != nil {
			return err
		}
		run := appendRun{g: g, records: b.keys}
		for _, load := range tableLoads {
			if !selects(b.rows, load.name()) {
				continue
			}
			for distance, place := range load.places(s) {
				perSecond, err := run.measure((leader+distance)%replicas, load.command())
				if err != nil {
					return fmt.Errorf("%s %s: %w", load.name(), place, err)
				}
				rates = append(rates, rate{rateRow{load.name(), s.name, place}, perSecond})
			}
		}
		return nil
	})
	return rates, err
}

// A tableDriver uses the table of this process as the commands say. The value of a key is the record with its number.
type tableDriver struct {
	valueTable
	period  time.Duration
	keys    []string
	pattern []byte
}

func newTableDriver(t valueTable, plan servicePlan) *tableDriver {
	d := &tableDriver{valueTable: t, period: plan.Period, pattern: newRecords(1, tableSize)[0]}
	for n := range plan.Keys {
		d.keys = append(d.keys, fmt.Sprint("key", n))
	}
	return d
}

func (d *tableDriver) execute(ctx context.Context, c command) (a answer) {
	var err error
	switch i := slices.IndexFunc(tableLoads, func(l tableLoad) bool { return l.command() == c }); {
	case i >= 0:
		a, err = d.run(ctx, tableLoads[i])
	case c == fillTable:
		add := func(batch [][]byte) error { return d.set(ctx, d.keys[number(batch[0])], batch[0]) }
		_, _, err = appends{size: tableSize, batch: 1, writers: fillWriters}.run(add, len(d.keys), clusterLimit)
	case c == countRecords:
		a.Count, err = d.changes(ctx)
	default:
		err = fmt.Errorf("unknown command %q", c)
	}
	a.Error = textOf(err)
	return a
}

func (d *tableDriver) run(ctx context.Context, l tableLoad) (a answer, err error) {
	repeat := func(call func(buffer []byte) error) (int, time.Duration, error) {
		callers := appends{size: tableSize, batch: 1, writers: l.callers}
		return callers.run(func(batch [][]byte) error { return call(batch[0]) }, math.MaxInt, d.period)
	}
	switch l.call {
	case setCall:
		a.Count, a.Took, err = repeat(func(value []byte) error {
			n := rand.N(len(d.keys))
			setNumber(value, n)
			return d.set(ctx, d.keys[n], value)
		})
	case setIfCall:
		var call func([]byte) error
		if call, err = d.comparer(ctx); err == nil {
			a.Count, a.Took, err = repeat(call)
		}
	case getCall:
		get := d.get
		if reader, ok := d.valueTable.(leaderReader); ok && l.fromLeader {
			get = reader.getFromLeader
		}
		a.Reads, a.Took, err = repeat(func([]byte) error {
			_, err := d.verify(ctx, get, rand.N(len(d.keys)))
			return err
		})
	}
	return a, err
}

// verify gets the key with a number, compares all bytes of its value, and returns its version.
func (d *tableDriver) verify(ctx context.Context, get getFunc, n int) (version int64, err error) {
	value, version, err := get(ctx, d.keys[n])
	if err != nil {
		return 0, fmt.Errorf("get of %s: %w", d.keys[n], err)
	}
	if !matches(value, d.pattern) || number(value) != n {
		return 0, fmt.Errorf("get of %s has returned a wrong value", d.keys[n])
	}
	return version, nil
}

// comparer returns a call that changes the next key if that still has its last version. No two callers have the same
// key at a time, so a conflict is an error of the subject.
func (d *tableDriver) comparer(ctx context.Context) (func(value []byte) error, error) {
	versions := make([]int64, min(len(d.keys), maxComparedKeys))
	unused := make(chan int, len(versions))
	for n := range versions {
		var err error
		if versions[n], err = d.verify(ctx, d.get, n); err != nil {
			return nil, err
		}
		unused <- n
	}
	return func(value []byte) (err error) {
		n := <-unused
		setNumber(value, n)
		versions[n], err = d.setIf(ctx, d.keys[n], value, versions[n])
		unused <- n
		return err
	}, nil
}
