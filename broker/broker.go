package broker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/clients"
	"github.com/warmlog/warmlog/broker/internal/metadata"
	"github.com/warmlog/warmlog/broker/internal/pop"
	"github.com/warmlog/warmlog/broker/internal/traffic"
	"github.com/warmlog/warmlog/broker/internal/transaction"
	"github.com/warmlog/warmlog/broker/nameservice"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/broker/routing"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/schedule"
)

// Broker is an open broker.
type Broker struct {
	o       Options
	address string         // for clients
	host    netip.AddrPort // the same for records and message ids
	began   time.Time      // when the broker was opened

	store     *warmlog.Store
	node      *replication.Node
	tables    *metadata.Tables
	offsets   offsets
	consumers *clients.Consumers
	producers *clients.Producers
	locks     *clients.Locks
	pops      *pop.Service
	master    atomic.Pointer[nameservice.Registered] // of a slave, from the name servers; nil: unknown
	traffic   *traffic.Counters
	oldest    oldestCache
	others    others
	detours   detours
	denied    atomic.Int64 // requests, by access control
	unsaved   atomic.Bool  // the last attempt to save the tables has failed

	sendingInfo sync.Mutex // held by sendInfo, so that an older brokerInfo cannot replace a newer one

	scheduler *schedule.Scheduler

	transactions *transaction.Coordinator

	server    *remoting.Server
	listeners []net.Listener
	names     *nameservice.Registrar

	ctx    context.Context // ends with Close
	stop   context.CancelFunc
	done   sync.WaitGroup
	shares chan struct{} // requests to send the tables to the other brokers

	epoch         atomic.Int64  // for which the progress of consumers is valid: see Broker.progress
	epochMu       sync.Mutex    // held while epoch changes
	progressReady chan struct{} // closed when a master has the progress of its slaves
	progressOnce  sync.Once
	// progressLimited is not set while a starting master may have progress beyond the ends of its queues.
	progressLimited atomic.Bool

	started   chan struct{}  // closed when node is set
	promoting atomic.Bool    // set during a promotion: the progress of delayed messages is no longer the old master's
	sending   sync.Mutex     // held while tables are sent to the other brokers
	work      sync.WaitGroup // goroutines that answer requests
	searching slots          // of the handlers with the mode searches
	reading   slots          // of Broker.readRecord
}

// Open opens a broker. When it returns, the broker serves clients. A master accepts messages later, when it has
// compared its log with its replicas: see package replication.
func Open(ctx context.Context, o Options) (_ *Broker, err error) {
	if o, err = o.withDefaults(); err != nil {
		return nil, fmt.Errorf("open broker: %w", err)
	}
	b := &Broker{o: o, began: time.Now(), shares: make(chan struct{}, 1), searching: make(chan struct{}, 2*runtime.GOMAXPROCS(0)), started: make(chan struct{}), progressReady: make(chan struct{})}
	b.traffic = traffic.New()
	b.reading = make(chan struct{}, maxReading)
	b.consumers = clients.NewConsumers(o.MaxTable)
	b.producers = clients.NewProducers(o.MaxTable)
	b.locks = clients.NewLocks(o.MaxTable)
	b.offsets.maxBytes = o.MaxTable
	b.tables = metadata.New(metadata.Options{
		Dir:           o.Dir,
		MaxBytes:      o.MaxTable,
		Cluster:       o.Cluster,
		BrokerName:    o.Name,
		DefaultQueues: o.DefaultQueues,
		DelayLevels:   int32(len(o.DelayLevels)),
		Changed:       b.topicsChanged,
		OwnsDelays:    b.ownsDelays,
	})
	b.ctx, b.stop = context.WithCancel(context.Background())
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("open broker: %w", err), b.Close())
		}
	}()
	if err := b.listen(); err != nil {
		return b, err
	}
	if err := b.loadTables(); err != nil {
		return b, err
	}
	if err := errors.Join(b.refuseStore(), b.checkProtection()); err != nil {
		return b, err
	}
	o.Store.Role, o.Store.StoreHost, o.Store.Logger = getmessage.Slave, b.host, o.Logger
	if o.Store.Retention.Readers == nil {
		o.Store.Retention.Readers = b.readers
	}
	if b.store, err = warmlog.OpenContext(ctx, o.Dir, o.Store); err != nil {
		return b, err
	}
	b.names = nameservice.NewRegistrar(nameservice.RegistrarOptions{
		Servers: o.NameServers, Current: b.registration, Registered: b.masterFound, Credentials: o.Users.Admin(), Logger: o.Logger,
	})
	if err = b.replicate(); err != nil {
		return b, err
	}
	o.Schedule.Levels = schedule.Levels{Delays: o.DelayLevels, Load: b.tables.Delayed, Save: b.tables.SetDelayed}
	o.Schedule.Logger = o.Logger
	if b.scheduler, err = schedule.Open(b.store, o.Schedule); err != nil {
		return b, err
	}
	b.pops = b.newPops()
	if err = b.openTransactions(); err != nil {
		return b, err
	}
	b.progressLimited.Store(!b.node.IsMaster()) // only a master that starts can continue an epoch without its last messages
	if b.store.Role() == getmessage.Master {
		b.limitProgress() // else once it accepts messages
	}
	b.done.Go(func() { b.lead(b.ctx) })
	o.Remoting.Handler, o.Remoting.Closed, o.Remoting.Logger = b.authenticated(b.wrappedHandler()), b.gone, o.Logger
	b.server = remoting.NewServer(o.Remoting)
	for _, l := range b.listeners {
		b.done.Go(func() { _ = b.server.Serve(l) }) // until Close
	}
	b.done.Go(func() { b.keep(b.ctx) })
	b.done.Go(func() { b.runShares(b.ctx) })
	if o.Master == nil {
		b.done.Go(func() { b.findMaster(b.ctx) })
	}
	b.names.Wait(ctx) // now clients can find the broker
	if o.ID != routing.MasterID && o.Protocol == replication.RocketMQ {
		b.done.Go(func() { b.copyTables(b.ctx) })
	}
	return b, nil
}

// listen opens the port for clients, and the one two below it, which RocketMQ's slaves use for requests.
func (b *Broker) listen() error {
	l, err := net.Listen("tcp", b.o.Listen)
	if err != nil {
		return err
	}
	b.listeners = append(b.listeners, l)
	at := l.Addr().(*net.TCPAddr)
	if second, err := net.Listen("tcp", (&net.TCPAddr{IP: at.IP, Port: at.Port - 2}).String()); err == nil {
		b.listeners = append(b.listeners, second)
	} else {
		b.o.Logger.Warn("opening the second port failed: RocketMQ brokers cannot be slaves of this one", "error", err)
	}
	if b.address = b.o.Address; b.address == "" {
		b.address = reachable(at)
	}
	to, err := net.ResolveTCPAddr("tcp", b.address)
	if err != nil {
		return fmt.Errorf("address for clients: %w", err)
	}
	b.host = addrPortOf(to)
	return nil
}

// Address returns the address for clients.
func (b *Broker) Address() string { return b.address }

// Node returns the broker's replication node.
func (b *Broker) Node() *replication.Node { return b.node }

// Store returns the broker's store.
func (b *Broker) Store() *warmlog.Store { return b.store }

// Scheduler returns the scheduler of the broker's store.
func (b *Broker) Scheduler() *schedule.Scheduler { return b.scheduler }

// gone removes the clients and long polls of a connection that has ended.
func (b *Broker) gone(c *remoting.Conn) {
	if l, ok := c.Value.(*longPolls); ok {
		l.handling.Lock()
		defer l.handling.Unlock()
		l.cancelAll()
	}
	b.consumers.RemoveConn(c)
	b.producers.RemoveConn(c)
}

// keep saves the tables, sends them to the other brokers, and removes silent clients, until ctx ends.
func (b *Broker) keep(ctx context.Context) {
	tick, share := time.NewTicker(b.o.saveInterval), time.NewTicker(shareInterval)
	defer tick.Stop()
	defer share.Stop()
	b.documentsChanged()
	for changes := int64(0); ; {
		select {
		case <-ctx.Done():
			return
		case now := <-share.C:
			b.expireRefusals(now)
			b.shareLocks()
			n := b.offsets.consumers.Changes() + b.tables.Snapshot().Delays.Version.Counter + b.consumers.Changes()
			if n != changes && b.sharesOften() {
				changes = n
				b.documentsChanged()
			}
		case now := <-tick.C:
			b.save()
			b.documentsChanged()
			b.consumers.Expire(now)
			b.producers.Expire(now)
			b.locks.Expire(now)
			b.traffic.Prune(b.tables.Snapshot)
			b.traffic.Sample()
		}
	}
}

// loadTables reads the progress of consumers, the topics and the groups.
func (b *Broker) loadTables() error {
	offsets, err := b.offsets.load(b.o.Dir)
	if err != nil {
		return err
	}
	if err := b.tables.Load(); err != nil {
		return err
	}
	b.tables.RestoreGroups(offsets)
	return nil
}

// saveTables writes the progress of consumers, the topics and the groups to their files.
func (b *Broker) saveTables() error { return errors.Join(b.offsets.save(), b.tables.Save()) }

// save saves the tables. After an error, keep retries.
func (b *Broker) save() {
	err := errors.Join(b.saveTables(), b.saveUsers())
	if failed := b.unsaved.Swap(err != nil); err != nil && !failed {
		b.o.Logger.Error("saving topics, groups and progress fails; retrying", "error", err)
	} else if err == nil && failed {
		b.o.Logger.Info("topics, groups and progress are saved again")
	}
}

// lead runs the tasks of a master whenever this broker is one, until ctx ends.
func (b *Broker) lead(ctx context.Context) {
	for b.node.Ready(ctx) == nil && ctx.Err() == nil {
		b.roleChanged()
		run, stop := context.WithCancel(ctx)
		var done sync.WaitGroup
		done.Go(func() {
			b.prepareProgress()
			b.pops.CommitPositions(b.ctx)
		})
		done.Go(func() { b.transactions.CheckLoop(run) })
		done.Go(func() { b.findRocketMQSlaves(run) })
		_ = b.node.WaitSuperseded(ctx) // fails if ctx has ended
		b.roleChanged()
		stop()
		done.Wait()
	}
}

// Close closes the broker and its connections.
func (b *Broker) Close() error {
	b.stop()
	if b.names != nil {
		b.names.Close()
	}
	for _, l := range b.listeners {
		_ = l.Close()
	}
	if b.server != nil {
		b.server.Close()
	}
	b.done.Wait()
	var errs []error
	if b.scheduler != nil {
		errs = append(errs, b.scheduler.Close())
	}
	if b.node != nil {
		errs = append(errs, b.node.Close())
	}
	if b.store != nil {
		errs = append(errs, b.store.Close())
	}
	b.work.Wait() // the closed store has ended all waits
	if b.store != nil {
		errs = append(errs, b.saveTables(), b.saveUsers())
	}
	b.tables.Close()
	return errors.Join(errs...)
}

// pause waits. It returns false if ctx ends before.
func pause(ctx context.Context, d time.Duration) bool {
	if d <= 0 {
		return ctx.Err() == nil
	}
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
