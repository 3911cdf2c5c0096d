package interop

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// recipe is the cluster of docs/replication.md: three brokers with --in-sync 1 and a name service each.
type recipe struct {
	testing.TB
	etcd   *etcdtest.Server
	nodes  []*node
	names  []string // addresses of the name services, in the same order
	writer string   // name of the Java clients, unique in the Java process
}

func startRecipe(t testing.TB, flags ...string) *recipe {
	r := &recipe{TB: t, etcd: etcdtest.Start(t), writer: fmt.Sprint("recipe", time.Now().UnixNano())}
	for range 3 {
		r.names = append(r.names, local(ports(t)))
	}
	for i, own := range r.names {
		others := strings.Join(slices.Delete(slices.Clone(r.names), i, i+1), ";")
		n := newNode(t, others, "--broker-id", fmt.Sprint(i+1), "--lease", "etcd://"+r.etcd.Address, "--in-sync", "1",
			"--name-service", own)
		n.flags = append(n.flags, flags...)
		n.start(fmt.Sprint("--init=", i == 0))
		r.nodes = append(r.nodes, n)
	}
	r.awaitWhole()
	waitfor.Equal(t, "the new topic", remoting.Success, func() int32 {
		return do(t, r.master().address, brokertest.CreateTopic(loaded, 4)).Code
	})
	return r
}

func (r *recipe) awaitWhole() {
	r.Helper()
	waitfor.State(r, "all brokers are in sync", func() (string, bool) {
		state := etcdValue(r, r.etcd, "state")
		return state, strings.Count(state, `"id"`) == len(r.nodes)
	})
}

// master returns the running broker that has the lease.
func (r *recipe) master() *node {
	r.Helper()
	var master *node
	waitfor.State(r, "a master", func() (string, bool) {
		leader := etcdValue(r, r.etcd, "leader")
		for _, n := range r.nodes {
			if n.running != nil && strings.Contains(leader, n.ha) {
				master = n
			}
		}
		return leader, master != nil
	})
	return master
}

// awaitService waits until the name service of each running broker returns the master, and sends succeed.
func (r *recipe) awaitService() {
	r.Helper()
	for i, n := range r.nodes {
		waitfor.True(r, "the master in the route of "+r.names[i], func() bool {
			return n.running == nil || masterInRoute(r, r.names[i]) == r.master().address
		})
	}
	waitfor.AtLeast(r, "acknowledged messages", r.acknowledged()+20, r.acknowledged)
}

func (r *recipe) acknowledged() int {
	n, _ := written(r, r.writer)
	return n
}

// longestPause returns the longest time without an acknowledged send, from the start of do until the service is back.
func (r *recipe) longestPause(do func()) time.Duration {
	r.Helper()
	java(r, "resetPause", r.writer)
	do()
	r.awaitService()
	_, pause := written(r, r.writer)
	return time.Duration(pause) * time.Millisecond
}

// restartAll restarts each broker once. It prefers the master, which causes the most hand-overs.
func (r *recipe) restartAll() {
	for left := slices.Clone(r.nodes); len(left) > 0; {
		i := max(0, slices.Index(left, r.master()))
		n := left[i]
		left = slices.Delete(left, i, i+1)
		n.running.Signal(syscall.SIGTERM)
		n.stop()
		n.start()
		r.awaitWhole()
		r.awaitService()
	}
}

// run restarts all brokers and then kills the master, while the Java client produces and consumes. It returns the
// longest pauses of the producer, which refreshes its routes in the given interval; 0: the client's default.
func (r *recipe) run(refresh time.Duration) (restart, kill time.Duration) {
	names := strings.Join(r.names, ";")
	java(r, "writeWithDefaults", names, loaded, r.writer, fmt.Sprint(refresh.Milliseconds()))
	java(r, "read", names, loaded, r.writer, "0")
	r.awaitService()
	restart = r.longestPause(r.restartAll)
	kill = r.longestPause(r.master().kill)

	java(r, "finish", r.writer)
	acknowledged := r.acknowledged()
	waitfor.Equal(r, "the acknowledged messages that were read", acknowledged, func() int { return got(r, r.writer) })
	java(r, "end", r.writer)
	audit := r.writer + "-audit" // a new group reads what the survivors have
	// A consumer fails to start if it chooses a name service that is down.
	java(r, "read", r.names[slices.Index(r.nodes, r.master())], loaded, audit, "0")
	waitfor.Equal(r, "the acknowledged messages that remain", acknowledged, func() int { return got(r, audit) })
	java(r, "end", audit)
	r.Logf("longest pause of the producer: %v in the rolling restart, %v after the kill; none of %d messages is lost",
		restart, kill, acknowledged)
	return restart, kill
}

// In the documented cluster, a rolling restart and a kill of the master lose no acknowledged message, and the Java
// client finds each new master.
func TestRollingRestart(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	startRecipe(t, "--drain=1500ms", "--lease-ttl", "3s").run(time.Second)
}

func BenchmarkRollingRestart(b *testing.B) {
	consoleOf(b)
	var restart, kill time.Duration
	for b.Loop() {
		oneRestart, oneKill := startRecipe(b, "--drain").run(0)
		restart, kill = max(restart, oneRestart), max(kill, oneKill)
	}
	b.ReportMetric(restart.Seconds(), "restart-pause-s")
	b.ReportMetric(kill.Seconds(), "kill-pause-s")
}
