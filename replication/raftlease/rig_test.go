package raftlease

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/testing/logtest"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/tempdir"
	"github.com/warmlog/warmlog/internal/testing/testproc"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/internal/core"
)

func TestMain(m *testing.M) {
	tempdir.InMemory()
	goleak.VerifyTestMain(m)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// rig has voters with real files on a network in memory. It runs in a bubble, whose clock is simulated.
type rig struct {
	t        *testing.T
	net      *memnet.Network
	hosts    []*host
	list     []string // Options.Voters of the next start
	security replication.Security
	lastIP   byte
	log      testproc.Log
}

// host is a machine with a voter, or with only a client if dir is empty.
type host struct {
	*Lease  // nil while it is down
	r       *rig
	ip      netip.Addr
	dir     string
	process *memnet.Process
}

// inBubble runs a test with so many voters, which have not started yet.
func inBubble(t *testing.T, voters int, test func(*testing.T, *rig)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t, net: memnet.New(200 * time.Microsecond), security: replication.Security{TrustedNetwork: true}}
		for range voters {
			r.list = append(r.list, r.addHost(t.TempDir()).address())
		}
		defer func() {
			for _, h := range r.hosts {
				h.kill()
			}
			time.Sleep(time.Minute) // the transport of Raft does not wait for its goroutines
			if t.Failed() {
				t.Log(r.log.String())
			}
		}()
		test(t, r)
	})
}

// withGroup runs a test with so many voters that have founded their group.
func withGroup(t *testing.T, voters int, test func(*testing.T, *rig)) {
	t.Helper()
	inBubble(t, voters, func(t *testing.T, r *rig) {
		r.start(r.hosts...)
		r.awaitMembers(r.hosts...)
		test(t, r)
	})
}

func (r *rig) nextIP() netip.Addr {
	r.lastIP++
	return netip.AddrFrom4([4]byte{10, 0, 0, r.lastIP})
}

func (r *rig) addHost(dir string) *host {
	h := &host{r: r, ip: r.nextIP(), dir: dir}
	r.hosts = append(r.hosts, h)
	return h
}

// client starts a process without a voter.
func (r *rig) client() *host {
	h := r.addHost("")
	r.start(h)
	return h
}

func (h *host) address() string { return netip.AddrPortFrom(h.ip, 10913).String() }

func (h *host) options() Options {
	o := Options{Voters: h.r.list, Dir: h.dir, Security: h.r.security}
	o.Logger = logtest.To(&h.r.log).With("host", h.ip)
	if h.dir != "" {
		o.Listen = h.address()
	}
	h.process = h.r.net.Process(h.ip)
	o.Network = h.process
	return o
}

func (h *host) open(o Options) {
	h.r.t.Helper()
	var err error
	h.Lease, err = Open(o)
	must(h.r.t, err)
}

func (r *rig) start(hosts ...*host) {
	r.t.Helper()
	for _, h := range hosts {
		h.open(h.options())
	}
}

func (h *host) stop() {
	h.r.t.Helper()
	must(h.r.t, h.Close())
	h.Lease = nil
}

// kill ends a process without a word to the others.
func (h *host) kill() {
	if h.Lease != nil {
		h.process.Kill()
		_ = h.Close() // some tests have broken its disk
		h.Lease = nil
	}
}

func (h *host) wipe() { must(h.r.t, os.RemoveAll(h.dir)) }

func (h *host) id() voterID { return h.voter.storage.get().ID }

func (h *host) leads() bool {
	if h.Lease == nil || h.voter == nil {
		return false
	}
	s := h.voter.session.Load()
	return s != nil && s.leads()
}

// files are the contents of the files in a directory, by their relative paths.
type files map[string][]byte

func (h *host) backup() files {
	all := files{}
	paths, err := filepath.Glob(filepath.Join(h.dir, "warmlog", "*"))
	must(h.r.t, err)
	for _, path := range paths {
		all[filepath.Base(path)], err = os.ReadFile(path)
		must(h.r.t, err)
	}
	return all
}

// overwrite writes a backup over the files, as cp does.
func (h *host) overwrite(backup files) {
	must(h.r.t, os.MkdirAll(filepath.Join(h.dir, "warmlog"), 0o755))
	for name, content := range backup {
		must(h.r.t, os.WriteFile(filepath.Join(h.dir, "warmlog", name), content, 0o644))
	}
}

// rollBack puts a former content into the state of a stopped voter. As in the snapshot of a volume, nothing on the disk
// shows that.
func (h *host) rollBack(to *saved) {
	o := h.options()
	o.Cluster = to.Cluster
	s, err := openStorage(&o)
	must(h.r.t, err)
	must(h.r.t, s.update(h.r.t.Context(), func(content *saved) {
		witness := content.Witness
		*content = *to
		content.Witness = witness
	}))
	must(h.r.t, s.close(to.Members))
}

func (r *rig) setPath(a, b *host, cut memnet.Cut) {
	r.net.SetFault(a.ip, b.ip, memnet.Fault{Cut: cut})
	r.net.SetFault(b.ip, a.ip, memnet.Fault{Cut: cut})
}

func (r *rig) isolate(h *host, cut memnet.Cut) {
	for _, other := range r.except(h) {
		r.setPath(h, other, cut)
	}
}

func (r *rig) except(hosts ...*host) []*host {
	return slices.DeleteFunc(slices.Clone(r.hosts), func(h *host) bool { return slices.Contains(hosts, h) })
}

// leader returns the leader of the voters.
func (r *rig) leader() *host {
	r.t.Helper()
	var found *host
	waitfor.Success(r.t, "one leader of the voters", func() error {
		all := slices.DeleteFunc(slices.Clone(r.hosts), func(h *host) bool { return !h.leads() })
		if len(all) != 1 {
			return fmt.Errorf("%d voters lead", len(all))
		}
		found = all[0]
		return nil
	})
	return found
}

// awaitMembers waits until the first of some hosts sees that exactly these vote, and that each has the state.
func (r *rig) awaitMembers(hosts ...*host) {
	r.t.Helper()
	waitfor.Success(r.t, "the members", func() error {
		all, err := hosts[0].Voters(r.t.Context())
		isMissing := func(h *host) bool {
			return len(h.voter.card().Members) != len(hosts) || !slices.ContainsFunc(all, func(v Voter) bool {
				return v.ID == string(h.id()) && v.Address == h.address() && v.Votes && v.Answers
			})
		}
		if slices.ContainsFunc(hosts, isMissing) || !slices.ContainsFunc(all, func(v Voter) bool { return v.Leads }) {
			return errors.Join(err, fmt.Errorf("the voters are %+v", all))
		}
		return nil
	})
	time.Sleep(2 * pollHold) // each has seen the last card of the others
}

func named(name string) replication.Member {
	return replication.Member{ID: "store-" + name, Name: name, Address: name + ":1"}
}

func (h *host) look() (c replication.Cluster) {
	h.r.t.Helper()
	waitfor.Success(h.r.t, "the state of the lease", func() (err error) {
		c, err = h.Watch(h.r.t.Context(), 0)
		return err
	})
	return c
}

// lead makes the first of some nodes the master, with all of them in the set.
func (h *host) lead(names ...string) replication.Term {
	t := h.r.t
	t.Helper()
	candidate := replication.Candidate{Member: named(names[0]), Revision: h.look().Revision, Replace: true}
	term, err := h.Acquire(t.Context(), candidate)
	must(t, err)
	var set []replication.Member
	for _, name := range names {
		set = append(set, named(name))
	}
	must(t, h.SetInSync(t.Context(), term, set))
	return term
}

// wantSet checks the epoch and the names in the set.
func (h *host) wantSet(epoch int64, names ...string) {
	h.r.t.Helper()
	c := h.look()
	isNamed := func(m replication.Member, name string) bool {
		dropped := named(name)
		dropped.Address = core.DroppedAddress(name)
		return m == named(name) || m == dropped
	}
	if c.Epoch != epoch || !slices.EqualFunc(c.InSync, names, isNamed) {
		h.r.t.Fatalf("the state is %+v, want epoch %d and the set %v", c, epoch, names)
	}
}

// wantNoService checks that the voters answer no request for a while.
func (h *host) wantNoService(why string) {
	h.r.t.Helper()
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); {
		c, err := h.Watch(h.r.t.Context(), 0)
		if err == nil {
			h.r.t.Fatalf("the voters work although %s: %+v", why, c)
		}
	}
}

// renewal renews a term as a master does.
type renewal struct {
	initial replication.Term
	cancel  context.CancelFunc
	done    sync.WaitGroup

	// These are valid after stop.
	term    replication.Term
	longest time.Duration // of the times from a request to a success
	isLost  bool
}

func (h *host) keep(term replication.Term) *renewal {
	l, k := h.Lease, &renewal{initial: term, term: term}
	ctx, cancel := context.WithCancel(h.r.t.Context())
	k.cancel = cancel
	k.done.Go(func() {
		for since := time.Now(); ctx.Err() == nil && !k.isLost; {
			attempt, cancel := context.WithTimeout(ctx, defaultTTL/2)
			next, err := l.Renew(attempt, k.term)
			cancel()
			k.longest, k.isLost = max(k.longest, time.Since(since)), errors.Is(err, replication.ErrLeaseLost)
			if err != nil {
				wake.Pause(ctx, 250*time.Millisecond)
				continue
			}
			k.term = next
			wake.Pause(ctx, defaultTTL/4)
			since = time.Now()
		}
	})
	return k
}

func (k *renewal) stop() {
	k.cancel()
	k.done.Wait()
}

// wantKept stops the renewals, and checks that the term is still valid.
func (k *renewal) wantKept(t *testing.T) {
	t.Helper()
	time.Sleep(2 * defaultTTL)
	if k.stop(); k.isLost || time.Now().After(k.term.Until) {
		t.Fatalf("the term has ended: lost %v, the longest renewal took %v", k.isLost, k.longest)
	}
}

// withMaster runs a test with a master that renews its term, and whose voter leads the others.
func withMaster(t *testing.T, voters int, test func(_ *testing.T, _ *rig, master *host, _ *renewal)) {
	t.Helper()
	withGroup(t, voters, func(t *testing.T, r *rig) {
		master := r.leader()
		k := master.keep(master.lead("a", "b"))
		defer k.stop()
		time.Sleep(defaultTTL)
		test(t, r, master, k)
	})
}

// eachPhase runs a test for several times between two renewals.
func eachPhase(t *testing.T, test func(_ *testing.T, phase time.Duration)) {
	for phase := time.Duration(0); phase < defaultTTL/4; phase += defaultTTL / 32 {
		t.Run(phase.String(), func(t *testing.T) { test(t, phase) })
	}
}

// succeed makes the node "b" the master once the term has ended, and returns how long that has taken.
func (h *host) succeed() time.Duration {
	t, began := h.r.t, time.Now()
	t.Helper()
	h.awaitVacancy()
	term, err := h.Acquire(t.Context(), replication.Candidate{Member: named("b"), Revision: h.look().Revision})
	must(t, err)
	must(t, h.SetInSync(t.Context(), term, []replication.Member{named("b")}))
	return time.Since(began)
}

// awaitVacancy returns when the lease has no holder.
func (h *host) awaitVacancy() {
	h.r.t.Helper()
	waitfor.Success(h.r.t, "the end of the term", func() (err error) {
		for c := h.look(); c.Leader != nil && err == nil; {
			c, err = h.Watch(h.r.t.Context(), c.Revision)
		}
		return err
	})
}
