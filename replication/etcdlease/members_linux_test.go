package etcdlease_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/etcdlease"
)

// memberFault is a fault of one member of three.
type memberFault struct {
	name   string
	leader bool // of etcd
	begin  func(*etcdtest.Cluster, *etcdtest.Server)
}

func memberFaults() (all []memberFault) {
	for role, leader := range map[string]bool{"follower": false, "leader": true} {
		all = append(all,
			memberFault{"isolated " + role, leader, (*etcdtest.Cluster).Isolate},
			memberFault{"hung " + role, leader, func(_ *etcdtest.Cluster, s *etcdtest.Server) { s.Pause() }},
			memberFault{"dead " + role, leader, func(_ *etcdtest.Cluster, s *etcdtest.Server) { s.Stop() }})
	}
	return all
}

// victim returns the member that gets the fault, and endpoints that begin with it. A new Lease prefers the first one.
func (f memberFault) victim(c *etcdtest.Cluster) (*etcdtest.Server, []string) {
	i := c.Leader()
	if !f.leader {
		i = (i + 1) % len(c.Members)
	}
	return c.Members[i], slices.Concat(c.Endpoints[i:], c.Endpoints[:i])
}

func withPassword(o etcdlease.Options) etcdlease.Options {
	o.Username, o.Password = etcdtest.User, etcdtest.Password
	return o
}

// vacancy watches in the background, and delivers the first state without a leader.
func vacancy(ctx context.Context, l *etcdlease.Lease) <-chan replication.Cluster {
	vacant := make(chan replication.Cluster, 1)
	go func() {
		for after := int64(0); ctx.Err() == nil; {
			c, err := l.Watch(ctx, after)
			if err == nil && c.Leader == nil {
				vacant <- c
				return
			}
			after = c.Revision
		}
	}()
	return vacant
}

// All timeouts of a Lease are fractions of its TTL. With a day, a request that waits for one of them fails the test.
func TestFaultyMemberDelaysNoRequest(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	for _, auth := range []bool{false, true} {
		t.Run(fmt.Sprint("password=", auth), func(t *testing.T) {
			t.Parallel()
			c := etcdtest.StartCluster(t, "--heartbeat-interval", "30", "--election-timeout", "300")
			o := etcdlease.Options{TTL: 24 * time.Hour}
			if auth {
				c.Members[0].EnableAuth()
				o = withPassword(o)
			}
			for _, fault := range memberFaults() {
				var victim *etcdtest.Server
				victim, o.Endpoints = fault.victim(c)
				t.Log(fault.name)
				handOverDuring(t, o, func() { fault.begin(c, victim) })
				c.Heal()
			}
		})
	}
}

// handOverDuring makes each kind of request after a fault has begun. Each has its own Lease, which still
// prefers the faulty member.
func handOverDuring(t *testing.T, o etcdlease.Options, fault func()) {
	open := func(name string) *node {
		n := newNodeWith(t, name, o)
		n.look()
		return n
	}
	renewing, setting, releasing, watching, acquiring := open("a"), open("a"), open("a"), open("b"), open("b")
	term := renewing.lead()
	vacant := vacancy(t.Context(), watching.Lease)
	fault()
	waitfor.Call(t, "Renew", func(ctx context.Context) error {
		_, err := renewing.Renew(ctx, term)
		return err
	})
	waitfor.Call(t, "SetInSync", func(ctx context.Context) error {
		return setting.SetInSync(ctx, term, []replication.Member{member("a"), member("b")})
	})
	waitfor.Call(t, "Release", func(ctx context.Context) error { return releasing.Release(ctx, term) })
	if c := waitfor.Receive(t, "the vacant lease", vacant); len(c.InSync) != 2 {
		t.Errorf("the vacant cluster is %+v", c)
	}
	acquiring.await(noLeader)
	waitfor.Call(t, "Acquire", func(ctx context.Context) error {
		candidate := replication.Candidate{Member: member("b"), Revision: acquiring.seen.Revision}
		next, err := acquiring.Acquire(ctx, candidate)
		if err == nil && next.Epoch != term.Epoch+1 {
			t.Errorf("epoch %d after %d", next.Epoch, term.Epoch)
		}
		return errors.Join(err, acquiring.Release(ctx, next))
	})
	must(t, open("c").Close()) // a node can start, too
	for _, n := range []*node{renewing, setting, releasing, watching, acquiring} {
		must(t, n.Close())
	}
}

// BenchmarkFaultyMember measures a leader that renews as a node does, with etcd's default timeouts and a password. The
// fault begins just before a renewal. It reports the least time that was left of the term, which is negative if the
// term has ended, and then the duration of a hand-over.
func BenchmarkFaultyMember(b *testing.B) {
	if testing.Short() {
		b.Skip("skipped by -short")
	}
	c := etcdtest.StartCluster(b, "--heartbeat-interval", "100", "--election-timeout", "1000", "--bcrypt-cost", "10")
	c.Members[0].EnableAuth()
	for _, ttl := range []time.Duration{2 * time.Second, 10 * time.Second} {
		for _, fault := range memberFaults() {
			b.Run(fmt.Sprintf("%v/%s", ttl, fault.name), func(b *testing.B) {
				least, longest := ttl, time.Duration(0)
				for b.Loop() {
					victim, endpoints := fault.victim(c)
					o := etcdlease.Options{Endpoints: endpoints, Cluster: fmt.Sprint(time.Now()), TTL: ttl}
					left, handOver := measureFault(b, withPassword(o), func() { fault.begin(c, victim) })
					least, longest = min(least, left), max(longest, handOver)
					c.Heal()
				}
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(least.Seconds(), "s-left")
				b.ReportMetric(longest.Seconds()*1000, "ms-hand-over")
			})
		}
	}
}

func measureFault(b *testing.B, o etcdlease.Options, fault func()) (left, handOver time.Duration) {
	check := func(err error) {
		b.Helper()
		if err != nil {
			b.Fatal(err)
		}
	}
	leader, err := etcdlease.Open(o)
	check(err)
	defer leader.Close()
	follower, err := etcdlease.Open(o)
	check(err)
	defer follower.Close()
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	c, err := leader.Watch(ctx, 0)
	check(err)
	term, err := leader.Acquire(ctx, replication.Candidate{Member: member("a"), Revision: c.Revision, Replace: true})
	check(err)
	vacant := vacancy(ctx, follower)

	time.Sleep(o.TTL / 4)
	fault()
	left = o.TTL
	for renewals := 0; renewals < 2; {
		request, cancel := context.WithTimeout(ctx, o.TTL/2)
		next, err := leader.Renew(request, term)
		cancel()
		left = min(left, time.Until(term.Until))
		if errors.Is(err, replication.ErrLeaseLost) {
			b.Fatal(err)
		}
		if err == nil {
			term, renewals = next, renewals+1
			time.Sleep(o.TTL / 4)
		}
	}

	began := time.Now()
	check(leader.Release(ctx, term))
	c = waitfor.Receive(b, "the vacant lease", vacant)
	_, err = follower.Acquire(ctx, replication.Candidate{Member: member("b"), Revision: c.Revision, Replace: true})
	check(err)
	return left, time.Since(began)
}
