package naming

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// registrar registers a broker whose topics the test changes.
func registrar(t testing.TB, servers ...string) (r *Registrar, set func(topics map[string]tables.Topic)) {
	var current atomic.Pointer[Registration]
	set = func(topics map[string]tables.Topic) {
		current.Store(&Registration{Cluster: "c", Name: "b", Address: "127.0.0.1:1", Topics: topics})
	}
	set(nil)
	r = NewRegistrar(RegistrarOptions{Servers: servers, Current: current.Load})
	t.Cleanup(r.Close)
	return r, set
}

// silent accepts connections and never answers.
func silent(t testing.TB) (address string) {
	l := testport.Listen(t) // the kernel accepts
	return l.Addr().String()
}

// One of two name servers does not answer. Topics are in the routes of the other one at once, and the creation of topics
// does not take seconds.
func TestSilentNameServerDelaysNothing(t *testing.T) {
	s, address := serve(t, testport.Address(t))
	defer s.Close()
	r, set := registrar(t, silent(t), address)
	ctx, began := context.Background(), time.Now()
	awaitRegistrar(t, r)
	const topics = 20
	for i := range topics {
		set(orders(int32(i + 1)))
		r.Update()
		awaitRegistrar(t, r)
		if _, found := s.Table.Brokers("Orders"); len(found) != 1 || found[0].ReadQueues != int32(i+1) {
			t.Errorf("change %d: the route is %v", i, found)
		}
	}
	if took := time.Since(began); took > topics*answerTimeout/2 {
		t.Errorf("%d topics took %v", topics, took)
	}
	if found, err := r.Brokers(ctx, "b"); err != nil || found[0] != "127.0.0.1:1" {
		t.Error("brokers:", found, err)
	}
}

// A name server that restarts, or has removed the broker, has the registration again long before the next interval.
func TestBrokerRegistersAgain(t *testing.T) {
	t.Parallel() // mostly waits
	s, address := serve(t, testport.Address(t))
	r, _ := registrar(t, address)
	awaitRegistrar(t, r)
	for range 3 {
		awaitAddresses(t, s, "", 1)
		s.Close()
		s, _ = serve(t, address)
	}
	awaitAddresses(t, s, "", 1)
	s.removeExpired(time.Now().Add(Expiry))
	awaitAddresses(t, s, "", 1)
	began := time.Now()
	s.Table.Unregister("b", "127.0.0.1:1") // without the end of the connection
	awaitAddresses(t, s, "", 1)
	if took := time.Since(began); took > lastInterval/2 {
		t.Error("the broker registered again after", took)
	}
	s.Close()
}

// A name server does not answer for longer than a registration waits. Then it reads the requests on all connections, also
// on those that the broker has closed since. The broker is in the routes within seconds, and stays there.
func TestBrokerReturnsAfterStall(t *testing.T) {
	t.Parallel()            // it mostly waits
	l := testport.Listen(t) // the kernel accepts connections and requests
	registrar(t, l.Addr().String())
	time.Sleep(answerTimeout + 2*retryPause)
	s := NewServer(remoting.Options{})
	defer s.Close()
	go func() { _ = s.Serve(l) }() // until Close
	began := time.Now()
	awaitAddresses(t, s, "", 1)
	time.Sleep(2 * firstInterval)
	awaitAddresses(t, s, "", 1)
	if took := time.Since(began); took > lastInterval/2 {
		t.Error("the broker returned after", took)
	}
}

// A broker without a registration is not in the routes.
func TestRegistrationEnds(t *testing.T) {
	s, address := serve(t, testport.Address(t))
	defer s.Close()
	var ended atomic.Bool
	r := NewRegistrar(RegistrarOptions{Servers: []string{address}, Current: func() *Registration {
		if ended.Load() {
			return nil
		}
		return &Registration{Cluster: "c", Name: "b", Address: "127.0.0.1:1"}
	}})
	defer r.Close()
	awaitAddresses(t, s, "", 1)
	ended.Store(true)
	r.Update()
	awaitAddresses(t, s, "", 0)
}

// An empty answer counts as an answer. Brokers that start together get one while other name servers are still down.
func TestBrokersFailsOnlyIfNoNameServerAnswers(t *testing.T) {
	s, address := serve(t, testport.Address(t))
	defer s.Close()
	stopped, away := serve(t, testport.Address(t))
	stopped.Close()
	r, _ := registrar(t, away, address)
	if found, err := r.Brokers(t.Context(), "other"); err != nil || len(found) > 0 {
		t.Error("one of two answers:", found, err)
	}
	r, _ = registrar(t, away)
	if found, err := r.Brokers(t.Context(), "other"); err == nil {
		t.Error("none answers:", found, err)
	}
}

func TestRegistrationIsRepeatedWithinItsExpiry(t *testing.T) {
	s, address := serve(t, testport.Address(t))
	defer s.Close()
	registration := &Registration{Cluster: "c", Name: "b", ID: 1, Address: firstBroker, Expiry: 4 * time.Millisecond}
	var answers atomic.Int64
	r := NewRegistrar(RegistrarOptions{
		Servers:    []string{address},
		Current:    func() *Registration { return registration },
		Registered: func(Registered) { answers.Add(1) },
	})
	defer r.Close()
	// Without the repetitions, the broker registers only when it has expired, which is checked once a second.
	waitfor.AtLeast(t, "registrations", 400, answers.Load)
}
