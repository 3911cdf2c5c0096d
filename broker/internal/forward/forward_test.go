package forward

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker/internal/clients"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// broker is a server with a forwarder. It stores the bodies of writes.
type broker struct {
	*Forwarder
	t       testing.TB
	self    Master
	server  *remoting.Server
	accepts atomic.Bool
	master  atomic.Pointer[Master]
	asked   atomic.Int64 // calls of Options.Accepts
	silent  atomic.Bool  // it stores writes, and does not answer them

	mu     sync.Mutex
	stored []string
}

// start starts a broker without a master. Its timeouts are never reached, unless change shortens them.
func start(t testing.TB, change ...func(*Options)) *broker {
	l := testport.Listen(t)
	b := &broker{t: t, self: Master{Address: l.Addr().String(), Token: "token of " + l.Addr().String()}}
	b.master.Store(&Master{})
	o := Options{
		Forwards:  func() bool { return true },
		Accepts:   func() bool { defer b.asked.Add(1); return b.accepts.Load() },
		Master:    func() Master { return *b.master.Load() },
		Run:       b.run,
		Token:     b.self.Token,
		Producers: clients.NewProducers(1 << 20),
		Hold:      time.Hour,
		Timeout:   time.Hour,
	}
	for _, c := range change {
		c(&o)
	}
	b.Forwarder = New(o)
	b.server = remoting.NewServer(remoting.Options{
		Handler: b.handle,
		Closed:  func(c *remoting.Conn) { clientOf(c).Close() },
	})
	go func() { _ = b.server.Serve(l) }() // until Close
	t.Cleanup(func() {
		b.server.Close()
		b.Close()
	})
	return b
}

func startMaster(t testing.TB, change ...func(*Options)) *broker {
	b := start(t, change...)
	b.accepts.Store(true)
	return b
}

func shortHold(o *Options) { o.Hold = 20 * time.Millisecond }

func clientOf(c *remoting.Conn) *Client {
	if c.Value == nil {
		c.Value = new(Client)
	}
	return c.Value.(*Client)
}

func (b *broker) handle(r *remoting.Request) {
	if r.Code != GreetingCode {
		b.Handle(clientOf(r.Conn()), r)
		return
	}
	answer := &remoting.Command{}
	if err := b.Welcome(clientOf(r.Conn()), r, answer); err != nil {
		answer = &remoting.Command{Code: remoting.NoPermission, Remark: err.Error()}
	}
	_ = r.Ticket().Answer(answer)
}

func (b *broker) run(r *remoting.Request) {
	answer, silent := &remoting.Command{Remark: b.self.Address}, b.silent.Load()
	if b.accepts.Load() {
		b.mu.Lock()
		b.stored = append(b.stored, string(r.Body))
		b.mu.Unlock()
	} else {
		answer = &remoting.Command{Code: remoting.ServiceNotAvailable, Remark: "a slave"}
	}
	if !silent {
		_ = r.Ticket().Answer(answer)
		b.Done()
	}
}

func (b *broker) follow(master *broker) { b.master.Store(&master.self) }

func (b *broker) bodies() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Join(b.stored, " ")
}

// awaitAttempts waits until writes have tried to run at the broker several more times.
func (b *broker) awaitAttempts() {
	b.t.Helper()
	waitfor.AtLeast(b.t, "attempts", b.asked.Load()+4, b.asked.Load)
}

func (b *broker) connect() *remoting.Conn { return brokertest.Dial(b.t, b.self.Address) }

func send(t testing.TB, conn *remoting.Conn, body string) *remoting.Call {
	call, err := conn.Start(&remoting.Command{Code: remoting.SendMessageV2, Body: []byte(body)})
	must(t, err)
	return call
}

func wantAnswer(t testing.TB, call *remoting.Call, code int32, remark string) {
	t.Helper()
	var answer *remoting.Command
	waitfor.Call(t, "the answer", func(ctx context.Context) (err error) {
		answer, err = call.Wait(ctx)
		return err
	})
	if answer.Code != code || !strings.Contains(answer.Remark, remark) {
		t.Fatalf("the answer is %+v, want code %d and %q", answer, code, remark)
	}
}

func TestWritesWaitForAMasterAndKeepTheirOrder(t *testing.T) {
	for name, open := range map[string]func(slave, master *broker) (storing *broker){
		"the master opens":     func(_, master *broker) *broker { return master },
		"the slave is elected": func(slave, _ *broker) *broker { return slave },
	} {
		t.Run(name, func(t *testing.T) {
			master, slave := start(t), start(t)
			conn := slave.connect()
			var calls []*remoting.Call
			var want []string
			sendMore := func() {
				for range maxWrites {
					want = append(want, strconv.Itoa(len(want)))
					calls = append(calls, send(t, conn, want[len(want)-1]))
				}
			}
			sendMore()
			slave.awaitAttempts()
			slave.follow(master)
			master.awaitAttempts()
			storing := open(slave, master)
			storing.accepts.Store(true)
			sendMore()
			for _, call := range calls {
				wantAnswer(t, call, remoting.Success, storing.self.Address)
			}
			if got := strings.Fields(storing.bodies()); !slices.Equal(got, want) {
				t.Errorf("stored: %v", got)
			}
		})
	}
}

func TestOneWayWriteOutlastsItsConnection(t *testing.T) {
	master, slave := startMaster(t), start(t)
	conn := slave.connect()
	must(t, conn.SendOneWay(&remoting.Command{Code: remoting.SendMessageV2, Body: []byte("last")}))
	slave.awaitAttempts()
	must(t, conn.Close())
	waitfor.Equal(t, "clients", 0, func() int64 { return slave.server.Counters().Open })
	slave.follow(master)
	waitfor.Equal(t, "the write", "last", master.bodies)
	waitfor.Equal(t, "tunnels", 0, func() int64 { return master.server.Counters().Open })
}

func TestUnansweredWriteIsNotRepeated(t *testing.T) {
	for name, fail := range map[string]func(slave, old, next *broker){
		"the master dies":     func(_, old, _ *broker) { old.server.Close() },
		"the master is slow":  func(_, _, _ *broker) {},
		"another one leads":   func(slave, _, next *broker) { slave.follow(next) },
		"the slave has taken": func(slave, _, _ *broker) { slave.accepts.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			old, next := startMaster(t), startMaster(t)
			slave := start(t, func(o *Options) {
				if o.Hold = 600 * time.Millisecond; name == "the master is slow" {
					o.Timeout = time.Second
				}
			})
			old.silent.Store(true)
			slave.follow(old)
			conn := slave.connect()
			var call *remoting.Call
			waitfor.True(t, "the write at the master", func() bool {
				if slave.queues.Load() == 0 && old.bodies() == "" { // a busy machine misses the deadline of the tunnel
					asked := slave.asked.Load()
					call = send(t, conn, "once")
					waitfor.AtLeast(t, "the write at the slave", asked+2, slave.asked.Load)
				}
				return old.bodies() != ""
			})
			fail(slave, old, next)
			wantAnswer(t, call, remoting.SystemError, "may have stored")
			if all := old.bodies() + next.bodies() + slave.bodies(); all != "once" {
				t.Errorf("stored: %q", all)
			}
		})
	}
}

func TestForwardedWriteMakesOneHop(t *testing.T) {
	master, middle, slave := startMaster(t), start(t), start(t)
	middle.follow(master)
	slave.follow(middle)
	call := send(t, slave.connect(), "x")
	middle.awaitAttempts()
	if master.bodies() != "" {
		t.Fatal("the write was forwarded twice")
	}
	slave.follow(master)
	wantAnswer(t, call, remoting.Success, master.self.Address)
}

func TestWriteWithoutAMasterIsRefused(t *testing.T) {
	slave := start(t, shortHold)
	wantAnswer(t, send(t, slave.connect(), "x"), remoting.ServiceNotAvailable, "a slave")
	slave.follow(start(t))
	wantAnswer(t, send(t, slave.connect(), "x"), remoting.ServiceNotAvailable, "master")
}

func TestLongOutageRefusesAtOnce(t *testing.T) {
	slave := start(t)
	now := time.Now()
	slave.outage.fail(now.Add(-2 * time.Hour))
	slave.outage.last = now.Add(time.Hour) // however slow the machine is
	wantAnswer(t, send(t, slave.connect(), "x"), remoting.ServiceNotAvailable, "a slave")
}

func TestOutageEndsWithASuccessOrSilence(t *testing.T) {
	o := outage{reach: new(reach)}
	now := time.Now()
	wantAge := func(after, want time.Duration) {
		t.Helper()
		now = now.Add(after)
		if got := o.fail(now); got != want {
			t.Errorf("the outage has the age %v, want %v", got, want)
		}
	}
	wantAge(0, 0)
	wantAge(outageMemory, outageMemory)
	wantAge(outageMemory, 2*outageMemory)
	wantAge(outageMemory+1, 0)
	o.end()
	wantAge(time.Second, 0)
}

func TestTunnelNeedsTokenAndPassword(t *testing.T) {
	master := startMaster(t, func(o *Options) { o.Password = "secret" })
	for _, known := range []struct{ token, password string }{{"other", "secret"}, {master.self.Token, "other"}} {
		slave := start(t, func(o *Options) { o.Password = known.password })
		target := Master{Address: master.self.Address, Token: known.token}
		err := new(Client).connect(t.Context(), slave.Forwarder, target, slave.connect())
		if err == nil || !strings.Contains(err.Error(), "the slave is no broker of this group") {
			t.Errorf("with %v: %v", known, err)
		}
	}
}

func TestProofIsValidForOneConnectionAndSide(t *testing.T) {
	master, slave := startMaster(t), start(t)
	var tunnels [2]*tunnel
	for i := range tunnels {
		var err error
		tunnels[i], err = slave.dial(t.Context(), master.self, nil)
		must(t, err)
		defer tunnels[i].close()
	}
	greet := func(conn *remoting.Conn, of side, code int32) {
		t.Helper()
		proof, err := slave.proof(tunnels[0].conn, of, master.self.Token)
		must(t, err)
		fields := remoting.Fields{{Name: fieldClient, Value: "192.0.2.1:1"}, {Name: fieldProof, Value: proof}}
		call, err := conn.Start(&remoting.Command{Code: GreetingCode, Fields: fields})
		must(t, err)
		wantAnswer(t, call, code, "")
	}
	greet(master.connect(), slaveSide, remoting.NoPermission)
	greet(tunnels[1].conn, slaveSide, remoting.NoPermission)
	greet(tunnels[0].conn, masterSide, remoting.NoPermission)
	greet(tunnels[0].conn, slaveSide, remoting.Success)
}

func TestNoWriteGoesToAServerWithoutTheToken(t *testing.T) {
	other := remoting.NewServer(remoting.Options{Handler: func(r *remoting.Request) {
		_ = r.Ticket().Answer(&remoting.Command{Fields: r.Fields})
	}})
	slave, c := start(t), new(Client)
	target := Master{Address: brokertest.Serve(t, other), Token: "token"}
	err := c.connect(t.Context(), slave.Forwarder, target, slave.connect())
	if err == nil || !strings.Contains(err.Error(), "the master is no broker") || c.tunnel.leadsTo(target) {
		t.Errorf("connect: %v", err)
	}
}

func TestPauseWaitsForRunningWritesAndHoldsOthers(t *testing.T) {
	old, next := startMaster(t), startMaster(t)
	conn := old.connect()
	old.silent.Store(true)
	send(t, conn, "running")
	waitfor.Equal(t, "the first write", "running", old.bodies)
	paused := make(chan func(), 1)
	go func() { paused <- old.Pause(t.Context()) }()
	waitfor.Equal(t, "the pause", 1, old.pauses.Load)
	held := send(t, conn, "held")
	waitfor.Equal(t, "the queue", 1, old.queues.Load)
	if len(paused) > 0 {
		t.Fatal("Pause has returned while a write runs")
	}
	old.Done()
	resume := waitfor.Receive(t, "the return of Pause", paused)
	old.accepts.Store(false)
	old.follow(next)
	resume()
	wantAnswer(t, held, remoting.Success, next.self.Address)
}

// A slave follows a restarted master before it has the new token. Only a wrong proof is a matter of access control.
func TestGreetingForAnEarlierRunIsNotDenied(t *testing.T) {
	master, slave := startMaster(t), start(t)
	former := Master{Address: master.self.Address, Token: "before the restart"}
	err := new(Client).connect(t.Context(), slave.Forwarder, former, slave.connect())
	if err == nil || !strings.Contains(err.Error(), ErrOtherRun.Error()) {
		t.Errorf("connect: %v", err)
	}
}

func TestFaultEndsWithoutAnotherWrite(t *testing.T) {
	long.Slow(t)
	for name, end := range map[string]func(slave *broker){
		"no master":      func(slave *broker) { slave.master.Store(&Master{}) },
		"another master": func(slave *broker) { slave.master.Store(&Master{Address: "other:1", Token: "other"}) },
		"a sibling succeeds": func(slave *broker) {
			sibling := slave.Sibling(slave.o)
			defer sibling.stop()
			sibling.outage.end()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			master, slave := startMaster(t), start(t, shortHold)
			slave.master.Store(&Master{Address: master.self.Address, Token: "a wrong one"})
			conn := slave.connect()
			waitfor.True(t, "the fault", func() bool {
				wantAnswer(t, send(t, conn, "a"), remoting.ServiceNotAvailable, "")
				return len(slave.Faults()) > 0
			})
			if end(slave); len(slave.Faults()) > 0 {
				t.Errorf("the faults %v", slave.Faults())
			}
		})
	}
}
