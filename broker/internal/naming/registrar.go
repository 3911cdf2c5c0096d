package naming

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/broker/internal/peer"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/fastjson"
	"github.com/warmlog/warmlog/internal/base/fault"
	"github.com/warmlog/warmlog/internal/base/wake"
)

// RegistrarOptions configure a [Registrar].
type RegistrarOptions struct {
	Servers []string // HOST:PORT of each name server
	// Current returns the registration as it is now. nil: the broker is not in the routes for now.
	Current func() *Registration
	// Changes returns the registration with only the topics that were changed or deleted since an earlier one, or nil
	// if the name servers need that of Current. It may be nil. See [Registrar.UpdateTopics].
	Changes func(since *Registration) *Registration
	// Registered is called with the answer of a name server, by several goroutines.
	Registered func(Registered)
	// Ordered is called likewise with the topics that a name server knows as ordered, if there are any.
	Ordered func(topics []string)
	// Peers returns the addresses for clients of the other brokers that have the same log. One of them can have the id
	// of this broker during a fail-over; any other broker that does is reported. It may be nil.
	Peers       func() []string
	Credentials remoting.Credentials // sign the registrations, if they are set
	// TLS is used for all connections. nil: only the name servers that require TLS get it, and are not verified.
	TLS    *tls.Config
	Logger *slog.Logger
}

// Registrar keeps a broker registered with name servers. Each of them has its own goroutine and connection, so one that
// does not answer delays neither the others nor a client. All methods may be called concurrently.
type Registrar struct {
	o        RegistrarOptions
	dialer   peer.Dialer
	faults   *fault.List
	servers  []*server
	changes  atomic.Int64 // counts the calls of Update and UpdateTopics
	updates  atomic.Int64 // counts those of Update
	answered wake.Point   // a server was registered with, or is silent
	stop     context.CancelFunc
	done     sync.WaitGroup
}

// server is the state of one name server.
type server struct {
	conn       atomic.Pointer[remoting.Conn] // of the last registration; it may have ended
	registered atomic.Pointer[identity]      // of the last registration; nil: there was none

	address string
	update  chan struct{} // has an element if the registration has changed
	known   atomic.Int64  // value of Registrar.changes that its registration includes
	silent  atomic.Bool   // it has not answered the last request, or not soon enough
	isOld   atomic.Bool   // see isOldServer
}

const (
	// answerTimeout is the time after which a registration is repeated on a new connection.
	answerTimeout = 3 * time.Second
	retryPause    = 300 * time.Millisecond
	// A registration is repeated after firstInterval, and then in intervals that double up to lastInterval. A name server
	// that was suspended first reads the requests on connections that the registrar has closed since, and then removes the
	// broker because these have ended, although it is registered on a new one.
	firstInterval = time.Second
	lastInterval  = 30 * time.Second
	// lag is the minimum time that a client waits for the slower name servers once the first has answered.
	lag = 100 * time.Millisecond
)

// NewRegistrar registers a broker, and keeps it registered until Close.
func NewRegistrar(o RegistrarOptions) *Registrar {
	if o.Registered == nil {
		o.Registered = func(Registered) {}
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	r := &Registrar{o: o, dialer: peer.Dialer{Credentials: o.Credentials, TLS: o.TLS}}
	r.faults = fault.NewList(o.Logger)
	r.faults.IsOver = r.isFaultOver
	r.changes.Store(1)
	ctx, stop := context.WithCancel(context.Background())
	r.stop = stop
	for _, address := range o.Servers {
		s := &server{address: address, update: make(chan struct{}, 1)}
		r.servers = append(r.servers, s)
	}
	for _, s := range r.servers {
		r.done.Go(func() { r.keep(ctx, s) })
		r.done.Go(func() { r.watchRivals(ctx, s) })
	}
	return r
}

// Faults returns the lasting faults with the name servers.
func (r *Registrar) Faults() []fault.Fault { return r.faults.Lasting() }

// Update sends the registration again, because it has changed or because its answer may have.
func (r *Registrar) Update() {
	r.updates.Add(1)
	r.UpdateTopics()
}

// UpdateTopics is like Update if only topics have changed. A broker with many topics then sends only these, with
// RegistrarOptions.Changes.
func (r *Registrar) UpdateTopics() {
	r.changes.Add(1)
	for _, s := range r.servers {
		select {
		case s.update <- struct{}{}:
		default: // the next registration includes the change
		}
	}
}

// Wait returns once the name servers know the registration as it is now: a client that asks them for a new topic finds
// it. After the first answer, the other name servers have a little more time. One that exceeds it is not waited for again
// until it answers.
func (r *Registrar) Wait(ctx context.Context) {
	now, began := r.changes.Load(), time.Now()
	count := func() (known, awaited int) {
		for _, s := range r.servers {
			if s.known.Load() >= now {
				known++
			} else if !s.silent.Load() {
				awaited++
			}
		}
		return known, awaited
	}
	wait := func(limit time.Duration, condition func(known, awaited int) bool) {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		_ = r.answered.Wait(ctx, func() bool { return condition(count()) }) // the other servers get the registration later
	}
	wait(answerTimeout, func(known, awaited int) bool { return known > 0 || awaited == 0 })
	wait(lag+2*time.Since(began), func(_, awaited int) bool { return awaited == 0 })
	for _, s := range r.servers {
		if s.known.Load() < now && ctx.Err() == nil {
			s.silent.Store(true)
		}
	}
}

// Close ends the connections. The name servers then remove the broker from the routes.
func (r *Registrar) Close() {
	r.faults.Close()
	r.stop()
	r.done.Wait()
}

// keep registers the broker with one name server until ctx ends.
func (r *Registrar) keep(ctx context.Context, s *server) {
	var conn *remoting.Conn
	var sent session
	disconnect := func() {
		sent = session{}
		if conn != nil {
			_ = conn.Close()
			conn = nil
		}
	}
	defer disconnect()
	interval, failed := firstInterval, false
	var repetition <-chan time.Time
	for ctx.Err() == nil {
		changes := r.changes.Load()
		registration, isWhole := sent.next(ctx, r, conn)
		if isWhole {
			repetition = time.After(registration.renewal(interval))
		}
		if registration == nil {
			if isWhole {
				disconnect()
				r.faults.Observe(fault.NotRegistered, s.address, nil) // the broker no longer wants to be
			}
		} else if err := r.register(ctx, s, &conn, registration); err != nil {
			disconnect()
			s.silent.Store(true)
			r.answered.Changed()
			if !failed && ctx.Err() == nil {
				r.o.Logger.Info("not registered with a name server, trying again", "address", s.address, "error", err)
			}
			r.faults.Observe(fault.NotRegistered, s.address, err)
			interval, failed = firstInterval, true
			wake.Pause(ctx, retryPause)
			continue
		} else if failed {
			r.o.Logger.Info("registered with the name server again", "address", s.address)
			r.faults.Observe(fault.NotRegistered, s.address, nil)
			failed = false
		}
		s.conn.Store(conn)
		s.known.Store(changes)
		s.silent.Store(false)
		r.answered.Changed()
		var ended <-chan struct{}
		if conn != nil {
			ended = conn.Done() // the name server may have restarted
		}
		select {
		case <-ctx.Done():
		case <-s.update:
		case <-ended:
			disconnect()
			interval = firstInterval
		case <-repetition:
			sent.last = nil
			interval = min(2*interval, lastInterval)
		}
	}
}

// renewal shortens the interval after a registration, which may be nil, so that three repetitions fit into its expiry.
func (r *Registration) renewal(interval time.Duration) time.Duration {
	if r == nil || r.Expiry <= 0 {
		return interval
	}
	return min(interval, r.Expiry/4)
}

// register registers the broker once, and connects before if there is no connection.
func (r *Registrar) register(ctx context.Context, s *server, conn **remoting.Conn, registration *Registration) (err error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	var answer *remoting.Command
	if *conn == nil {
		*conn, answer, err = r.dialer.Open(ctx, s.address, registration.command())
	} else {
		answer, err = (*conn).Call(ctx, registration.command())
	}
	if err := errorOf(answer, err); err != nil {
		return err
	}
	s.isOld.Store(isOldServer(answer))
	s.registered.Store(&identity{registration.Cluster, registration.Name, registration.Address, registration.ID})
	var got Registered
	got.MasterAddress, _ = answer.Fields.Get("masterAddr")
	got.MasterHA, _ = answer.Fields.Get("haServerAddr")
	r.o.Registered(got)
	if r.o.Ordered != nil {
		if topics := keysOf(answer.Body); len(topics) > 0 {
			r.o.Ordered(topics)
		}
	}
	return nil
}

func call(ctx context.Context, conn *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	answer, err := conn.Call(ctx, cmd)
	return answer, errorOf(answer, err)
}

// errorOf returns the error of a call, also if its answer is a refusal.
func errorOf(answer *remoting.Command, err error) error {
	if err == nil && answer.Code != remoting.Success {
		return fmt.Errorf("code %d: %s", answer.Code, answer.Remark)
	}
	return err
}

// Brokers returns the addresses for clients of all brokers with a name, by id. It asks all name servers, and returns the
// first answer that has such brokers. It fails only if none of them answers.
func (r *Registrar) Brokers(ctx context.Context, name string) (addresses map[int64]string, err error) {
	ctx, cancel := context.WithCancel(ctx)
	var asked sync.WaitGroup
	defer asked.Wait()
	defer cancel()
	type answer struct {
		addresses map[int64]string
		err       error
	}
	answers := make(chan answer, len(r.servers))
	for _, s := range r.servers {
		asked.Go(func() {
			found, err := brokers(ctx, &r.dialer, s.address, name)
			if err != nil {
				err = fmt.Errorf("name server %s: %w", s.address, err)
			}
			answers <- answer{found, err}
		})
	}
	isAnswered := false
	for range r.servers {
		one := <-answers
		if len(one.addresses) > 0 {
			return one.addresses, nil
		}
		isAnswered = isAnswered || one.err == nil
		err = errors.Join(err, one.err)
	}
	if isAnswered {
		return nil, nil
	}
	return nil, err
}

func brokers(ctx context.Context, dialer *peer.Dialer, server, name string) (map[int64]string, error) {
	request := &remoting.Command{Code: remoting.GetBrokerClusterInfo, Version: remoting.Version}
	request.Fields.Set("brokerName", name) // see Server.awaitsWarmUp; RocketMQ ignores it
	conn, answer, err := dialer.Open(ctx, server, request)
	if err == nil {
		_ = conn.Close() // cannot fail
	}
	if err := errorOf(answer, err); err != nil {
		return nil, err
	}
	var all struct {
		BrokerAddrTable map[string]struct {
			BrokerAddrs map[int64]string `json:"brokerAddrs"`
		} `json:"brokerAddrTable"`
	}
	text, err := fastjson.Standard(nil, answer.Body)
	if err == nil {
		err = json.Unmarshal(text, &all)
	}
	return all.BrokerAddrTable[name].BrokerAddrs, err
}

// ReadQueues returns the number of readable queues of a topic by broker name, or nil if no name server has a route. It
// waits at most a second for each server, because the client that needs the result gives up after three.
func (r *Registrar) ReadQueues(ctx context.Context, topic string) map[string]int32 {
	for _, s := range r.servers {
		if conn := s.conn.Load(); conn != nil {
			if queues, err := readQueues(ctx, conn, topic); err == nil {
				return queues
			}
		}
	}
	return nil
}

func readQueues(ctx context.Context, conn *remoting.Conn, topic string) (map[string]int32, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	request := &remoting.Command{Code: remoting.GetRouteByTopic, Version: remoting.Version}
	request.Fields.Set("topic", topic)
	answer, err := call(ctx, conn, request)
	if err != nil {
		return nil, err
	}
	var route struct {
		QueueDatas []struct {
			BrokerName          string
			Perm, ReadQueueNums int32
		}
	}
	text, err := fastjson.Standard(nil, answer.Body)
	if err == nil {
		err = json.Unmarshal(text, &route)
	}
	const readable = 4
	queues := map[string]int32{}
	for _, q := range route.QueueDatas {
		if q.Perm&readable != 0 {
			queues[q.BrokerName] = q.ReadQueueNums
		}
	}
	return queues, err
}
