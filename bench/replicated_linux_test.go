package bench

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/backlog"
)

var (
	replicatedPhase = flag.Duration("replicated.phase", 700*time.Millisecond, "measured time of a round")
	replicatedLimit = flag.Int("replicated.messages", 4<<20, "a phase ends early after so many messages of 1 KiB")
)

// replicatedRow is a load, and the nodes that get it.
type replicatedRow struct {
	name    string
	call    replicatedCall
	writers int  // calls that wait at the same time
	rate    int  // calls a second; 0: a writer calls again as soon as it has an answer
	keys    bool // messages have a tag and keys, and go to 1,000 queues
	visible bool // a further writer measures the time until the slave shows its messages

	nodes        int
	latency      time.Duration // of the link to a slave, in each direction
	tls, flushed bool
	lease        leaseService            // nil: the first node is a static master
	besideEtcd   bool                    // each round also measures nodes with leaseInEtcd
	disk         func(*testing.B) string // returns a directory for one node; nil: a temporary one
	retention    warmlog.Retention
}

func replicatedRows() []replicatedRow {
	rows := []replicatedRow{
		{name: "append/writers=1,nodes=2", writers: 1, nodes: 2},
		{name: "append/writers=8,nodes=2", writers: 8, nodes: 2},
		{name: "append/writers=64,nodes=2", writers: 64, nodes: 2},
		{name: "append/writers=512,nodes=2", writers: 512, nodes: 2},
		{name: "append/writers=64,nodes=3", writers: 64, nodes: 3},
		{name: "with/async", writers: 64, nodes: 2, call: callAppendAsync},
		{name: "with/put", writers: 64, nodes: 2, call: callPut},
		{name: "with/putAsync", writers: 64, nodes: 2, call: callPutAsync},
		{name: "with/sync", writers: 64, nodes: 2, call: callSync},
		{name: "with/jobs", writers: 8, nodes: 2, call: callJob},
		{name: "with/lease", writers: 64, nodes: 2, lease: leaseInMemory},
		{name: "with/tls", writers: 64, nodes: 2, tls: true},
		{name: "with/flushed", writers: 64, nodes: 2, flushed: true},
		{name: "with/keys", writers: 64, nodes: 2, keys: true},
		{name: "voters/writers=1", writers: 1, nodes: 3, lease: leaseOfVoters, besideEtcd: true},
		{name: "voters/writers=64", writers: 64, nodes: 3, lease: leaseOfVoters, besideEtcd: true},
		{name: "voters/flushed", writers: 64, nodes: 3, lease: leaseOfVoters, besideEtcd: true, flushed: true},
		{name: "noSlave/writers=1", writers: 1, nodes: 1},
		{name: "noSlave/writers=64", writers: 64, nodes: 1},
		{name: "visible/lone", nodes: 2, visible: true},
		{name: "visible/steady", writers: 64, rate: 40_000, nodes: 2, visible: true},
		{name: "visible/loaded", writers: 64, nodes: 2, visible: true},
	}
	for _, latency := range []time.Duration{time.Millisecond, 25 * time.Millisecond} {
		for _, r := range []replicatedRow{
			{name: "writers=1", writers: 1},
			{name: "writers=64", writers: 64},
			{name: "writers=512", writers: 512},
			{name: "async", writers: 2048, call: callAppendAsync},
			{name: "steady", writers: 1024, rate: 5000},
		} {
			r.name, r.nodes, r.latency = fmt.Sprintf("link=%v/%s", latency, r.name), 2, latency
			rows = append(rows, r)
		}
	}
	return rows
}

// BenchmarkReplicated appends messages of 1 KiB at a node that waits for one slave. The floor only copies the bytes to
// the slaves and to a file for each node.
//
// Each writer stays with one of 8 queues, and appends again as soon as it has an answer. A round fails unless each node
// shows exactly the acknowledged number of messages. These are the rows besides "append", which have 64 writers unless
// they name a number:
//
//	with/async, putAsync    one goroutine keeps 64 calls in flight; put, putAsync have 4 messages in a call
//	with/sync               each writer calls PutAsync, Commit and Sync
//	with/jobs               8 workers each append a job, take one and acknowledge it, and always wait for the slave
//	with/lease, tls, keys   a lease in memory; TLS on the link; a tag and keys in each message, and 1,000 queues
//	with/flushed            both stores are Flushed, with AckFlushed; the floor syncs a growing file after each write
//	voters                  three nodes with a voter each; each round also measures three with an etcd from PATH
//	noSlave                 the master has no slave, and Acks 0
//	visible                 one writer pulls each of its messages at the slave: alone, or beside other appends
//	link=D                  a proxy delays each direction, and allows 4 MiB in flight; async has 2,048 calls in
//	                        flight, and steady 5,000 appends a second that do not wait for earlier answers
//
// In the floor, writers copy their bodies to a buffer and wait. One goroutine writes the buffer to each slave and to a
// file, and releases the writers at the first answer. A slave writes the bytes to a file before it answers. The floor
// has one buffer in flight, so over a link with latency a master that sends several is faster.
//
// cpu-us/msg is the processor time of writers, nodes, voters and the proxy, but not of etcd. writes/msg counts their
// calls of write, pwrite and writev. Each phase has a lead-in of a fifth of its length, and ends early after
// -replicated.messages, which limits its files to about 7 GiB for each node.
func BenchmarkReplicated(b *testing.B) {
	for _, row := range replicatedRows() {
		b.Run(row.name, func(b *testing.B) {
			backlog.ReportMedians(b, func() backlog.Figures { return row.round(b) })
		})
	}
}

// round measures new nodes, and then a new floor.
func (r replicatedRow) round(b *testing.B) backlog.Figures {
	f := r.measureNodes(b)
	if r.besideEtcd {
		r.lease = leaseInEtcd
		for unit, value := range r.measureNodes(b) {
			f["etcd-"+unit] = value
		}
		f["of-etcd"] = f["msg/s"] / f["etcd-msg/s"]
	}
	if r.writers > 0 {
		for unit, value := range r.measureFloor(b) {
			f["floor-"+unit] = value
		}
		f["of-floor"] = f["msg/s"] / f["floor-msg/s"]
	}
	return f
}

func (r replicatedRow) measureNodes(b *testing.B) backlog.Figures {
	c := r.openNodes(b)
	defer c.close()
	run, end := r.load(b, c.master())
	defer end()
	var stopProbe func() []time.Duration
	if r.visible {
		stopProbe = c.probeVisibility()
		defer stopProbe()
	}
	f, messages := backlog.Figures{}, 0
	if r.writers > 0 {
		f, messages = r.measure(b, run)
	} else {
		time.Sleep(scaled(*replicatedPhase))
	}
	if r.visible {
		maps.Copy(f, latencyFigures(b, "visible-", stopProbe()))
	}
	c.awaitMessages(messages)
	return f
}

func (r replicatedRow) measureFloor(b *testing.B) backlog.Figures {
	floor := r.openFloor(b)
	defer floor.close()
	f, _ := r.measure(b, r.floorLoad(b, floor))
	return f
}

// measure runs a load for one phase, after a lead-in. Processor time and write calls are those of the whole process.
// sent is the number of messages, with those of the lead-in.
func (r replicatedRow) measure(b *testing.B, run replicatedLoad) (f backlog.Figures, sent int) {
	phase, calls := scaled(*replicatedPhase), *replicatedLimit/r.call.messages()
	leadIn := run(phase/5, calls/5)
	_, cpuBefore := cpuTimes(b)
	writesBefore, began := writeCalls(b), time.Now()
	times := run(phase, calls)
	took := time.Since(began)
	_, cpuAfter := cpuTimes(b)
	writes := writeCalls(b) - writesBefore

	f = latencyFigures(b, "", times)
	messages := float64(len(times) * r.call.messages())
	f["msg/s"] = messages / took.Seconds()
	f["cpu-us/msg"] = (cpuAfter - cpuBefore).Seconds() * 1e6 / messages
	f["writes/msg"] = float64(writes) / messages
	return f, (len(leadIn) + len(times)) * r.call.messages()
}

// latencyFigures returns the median and the 99th percentile.
func latencyFigures(b *testing.B, prefix string, times []time.Duration) backlog.Figures {
	if b.Failed() || len(times) == 0 {
		b.Fatalf("no figures after %d successful calls", len(times))
	}
	slices.Sort(times)
	return backlog.Figures{prefix + "p50-us": times[len(times)/2].Seconds() * 1e6, prefix + "p99-us": p99(times)}
}

// writeCalls returns how often this process has called write, pwrite or writev.
func writeCalls(b *testing.B) (calls int64) {
	counters, err := os.ReadFile("/proc/self/io")
	if err != nil {
		b.Skip("needs a kernel that counts the writes of a process:", err)
	}
	var other int64
	_, err = fmt.Sscanf(string(counters), "rchar: %d\nwchar: %d\nsyscr: %d\nsyscw: %d", &other, &other, &other, &calls)
	check(b, err)
	return calls
}
