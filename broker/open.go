package broker

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"iter"
	"math"
	"net"
	"runtime"
	"sync"
	"time"

	"github.com/warmlog/warmlog/broker/internal/clients"
	"github.com/warmlog/warmlog/broker/internal/cluster"
	"github.com/warmlog/warmlog/broker/internal/metadata"
	"github.com/warmlog/warmlog/broker/internal/offsets"
	"github.com/warmlog/warmlog/broker/internal/traffic"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/fault"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/base/logqueue"
	"github.com/warmlog/warmlog/internal/broker/config"
	"github.com/warmlog/warmlog/internal/broker/wiring"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/node/certs"
	"github.com/warmlog/warmlog/internal/node/exposure"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/node/lifecycle"
	nodeoffsets "github.com/warmlog/warmlog/internal/node/offsets"
	"github.com/warmlog/warmlog/internal/node/router"
	"github.com/warmlog/warmlog/internal/store/archiver"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/routing"
	"github.com/warmlog/warmlog/schedule"
)

// Open opens a broker. When it returns, the broker serves clients. A master accepts messages later, when it has
// compared its log with its replicas: see package replication.
func Open(ctx context.Context, o Options) (*Broker, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("open broker: %w", err)
	}
	b := newBroker(o)
	b.warnOfLimits()
	if err := b.open(ctx); err != nil {
		return b, errors.Join(fmt.Errorf("open broker: %w", err), b.Close())
	}
	return b, nil
}

// newBroker returns a broker with the parts that need neither a port nor a file.
func newBroker(o Options) *Broker {
	var endLog func()
	o.Logger, endLog = logqueue.Open(o.Logger)
	b := &Broker{
		o:         o,
		endLog:    endLog,
		began:     time.Now(),
		settings:  config.NewKeeper(o.settings(), o.Given),
		consumers: clients.NewConsumers(o.MaxTable),
		producers: clients.NewProducers(o.MaxTable),
		locks:     clients.NewLocks(o.MaxTable),
		traffic:   traffic.New(),
		searching: make(slots, 2*runtime.GOMAXPROCS(0)),
		reading:   make(slots, maxReading),
	}
	b.subscribers, b.faults = clients.NewSubscribers(subscriptionTables*o.MaxTable), fault.NewList(o.Logger)
	b.settings.SetAsWritten(o.AsWritten)
	b.tables = metadata.New(metadata.Options{
		Dir:           fsutil.Anchor(o.Dir),
		MaxBytes:      o.MaxTable,
		Cluster:       o.Cluster,
		BrokerName:    o.Name,
		DefaultQueues: o.DefaultQueues,
		DelayLevels:   int32(len(o.DelayLevels)),
		Changed:       func() { b.cluster.TopicsChanged() },
		Admit:         b.limits.admitGrowth,
		OwnsDelays:    func() bool { return b.cluster.OwnsDelays() },
		NoAutoGroups:  func() bool { return !b.settings.Now().AutoGroups },
		JoinsGroup:    o.Protocol != replication.RocketMQ && (o.expectsReplicas() || o.Lease != nil),
		Logger:        o.Logger,
	})
	b.consumers.IsQuiet = func(name string) bool {
		group, exists := b.tables.Group(name)
		return exists && !group.NotifyIDsChanged
	}
	b.initLimits()
	b.ctx, b.stop = context.WithCancel(context.Background())
	b.closeOnce = sync.OnceValue(b.close)
	return b
}

func (b *Broker) open(ctx context.Context) error {
	if b.o.Store.Archive.Bucket != nil { // the store refuses it, too, but a probe would find the port open until then
		if err := archiver.CheckNewPlace(b.paths()); err != nil {
			return fmt.Errorf("Options.Archive: %w", err)
		}
	}
	if err := b.listen(); err != nil {
		return err
	}
	if err := errors.Join(b.refuseTakeover(ctx), b.checkProtection()); err != nil { // the lock would leave files
		return err
	}
	if err := b.settings.Load(); err != nil { // replication begins with the right number of slaves
		return err
	}
	b.cluster = b.newCluster()
	if err := b.openNode(ctx); err != nil {
		return err
	}
	if err := b.openScheduler(); err != nil {
		return err
	}
	b.pops = b.newPops()
	if err := b.openTransactions(); err != nil {
		return err
	}
	if err := b.openTakeover(ctx); err != nil {
		return err
	}
	b.startTopicAges()
	b.resumeRetention()
	b.forwarder, b.leaseForwarder = b.newForwarders()
	b.done.Go(b.sweepLoop)
	b.done.Go(b.mixedLoop)
	b.done.Go(b.leadLoop)
	b.done.Go(b.maintenanceLoop)
	b.watchCertificate()
	b.serve()
	b.cluster.Names().Wait(ctx) // now clients can find the broker
	return nil
}

// listen opens the port for clients, and the one two below it, which RocketMQ's slaves use for requests.
func (b *Broker) listen() error {
	l, err := net.Listen("tcp", b.o.Listen)
	if err != nil {
		return err
	}
	b.listeners = append(b.listeners, l)
	at := l.Addr().(*net.TCPAddr)
	if err := b.checkPorts(at); err != nil { // the second port has the same host
		return err
	}
	if second, err := net.Listen("tcp", (&net.TCPAddr{IP: at.IP, Port: at.Port - 2}).String()); err == nil {
		b.listeners = append(b.listeners, second)
	} else {
		b.o.Logger.Warn("opening the second port failed: RocketMQ brokers cannot be slaves of this one", "error", err)
	}
	b.address = cluster.Advertised(b.o.Address, at)
	to, err := net.ResolveTCPAddr("tcp", b.address)
	if err != nil {
		return fmt.Errorf("address for clients: %w", err)
	}
	b.host = addrPortOf(to)
	return nil
}

// expectsReplicas reports whether the options name other brokers with the same log.
func (o *Options) expectsReplicas() bool { return o.ID != routing.MasterID || len(o.Replicas) > 0 }

func (b *Broker) newCluster() *cluster.Cluster {
	o := &b.o
	return cluster.New(cluster.Options{
		Cluster: o.Cluster, Name: o.Name, ID: o.ID, Address: b.address, HAAddress: o.HAAddress,
		NameServers: o.NameServers, Master: o.Master, Protocol: o.Protocol, DeadAfter: o.DeadAfter,
		Permission: func() int32 { return int32(b.settings.Now().Permission) },
		Tables:     b.tables, Users: o.Users, Consumers: b.consumers, Locks: b.locks, Traffic: b.traffic,
		ExpectsReplicas: o.expectsReplicas(), WaitsForSlaves: b.waitsForSlaves,
		TLS:   b.peerTLS(),
		Purge: b.purge, SubmitDeletion: b.submitDeletion,
		Logger: o.Logger,
	})
}

// peerTLS returns the configuration of all connections to name servers and brokers, or nil if TLS is not required.
func (b *Broker) peerTLS() *tls.Config {
	if !b.o.Remoting.RequireTLS {
		return nil
	}
	return &tls.Config{
		InsecureSkipVerify:   true, // their certificates are self-signed by default
		GetClientCertificate: certs.ClientCertificate(b.o.Remoting.TLS),
	}
}

// watchCertificate reports the problems of the certificate for clients as conditions, until the broker closes.
func (b *Broker) watchCertificate() {
	stop := certs.Watch(b.o.Remoting.TLS, func(p certs.Problem, cause error) {
		b.parts.Health.Update(health.Name(p), "clients", cause)
	})
	b.done.Go(func() {
		<-b.ctx.Done()
		stop()
	})
}

// openNode opens the store, the tables and replication. Retention is paused.
func (b *Broker) openNode(ctx context.Context) (err error) {
	options := b.nodeOptions()
	b.node, err = lifecycle.Open(ctx, b.o.Dir, options)
	if err != nil {
		return err
	}
	b.store = b.node.Store()
	b.parts = parts.Of(b.store)
	b.replication = b.node.Replication()
	b.router = b.node.Router()
	b.router.SetView(b.newView())
	b.traffic.IsSlave = func() bool { return !b.replication.IsMaster() }
	b.offsets.Attach(b.store)
	if err := b.restoreSettings(options.Replication.Acks); err != nil {
		return err
	}
	b.cluster.Start(b.node)
	if b.o.expectsReplicas() || b.o.Acks > 0 { // a group that serves other machines is rarely on a single one
		b.parts.Replication.WarnOfLoopback(append([]string{b.address}, b.o.NameServers...)...)
	}
	return nil
}

func (b *Broker) nodeOptions() lifecycle.Options {
	o := &b.o
	options := lifecycle.Options{
		ClientAddress:  b.address,
		Zone:           o.Zone,
		NoSlaveRead:    o.NoSlaveRead,
		Store:          o.Store,
		SaveInterval:   o.saveInterval,
		MaxOffsetBytes: o.MaxTable,
		Logger:         o.Logger,
		Replication: replication.Options{
			Cluster: o.Cluster + "/" + o.Name, Name: router.BrokerName(o.ID),
			Listen: o.HA, Address: b.replicationAddress(), Protocol: o.Protocol, Security: b.peerSecurity(),
			Acks: b.settings.Now().InSync, Replicas: o.Replicas, AcceptLoss: o.AcceptLoss, Lease: o.Lease,
			Init: o.Init, DeadAfter: o.DeadAfter, Network: wiring.NetworkOf(o.wired),
			ExpectedAcks: cmp.Or(o.Acks, -1), // Acks may be a stored number; -1 expects the default
		},
		Rules: o.Rules, Brokers: b.brokersOf,

		Loaded:     b.offsetsLoaded,
		AddsStates: true, // the settings
		Collect:    b.cluster.CollectOffsets,
		Moved:      func(group string) { b.consumers.Wake(clients.Pulls{Group: group}) },
		Received:   b.cluster.Receive,
	}
	options.Store.StoreHost = b.host
	options.Store.Logger = o.Logger
	options.Store.PauseRetention = true // see resumeRetention
	setup := parts.SetupOf(&options.Store)
	setup.ClientMark, setup.FixedLimits, setup.PausesForStart = clientMark, true, true
	readers := func(topic string, queue int32) iter.Seq2[string, int64] {
		// Retention is paused until the offsets and the settings are open.
		return b.cluster.Settings().Readers(topic, b.offsets.Readers(topic, queue))
	}
	if own := o.Store.Retention.Readers; own == nil {
		options.Store.Retention.Readers = readers
	} else { // the groups of the broker limit what Retention.TrimConsumed removes for these, and cause no trim
		setup.AllNodeGroups = readers
		setup.NodeGroups = func(topic string, queue int32) iter.Seq2[string, int64] {
			if !b.offsets.IsTrimmed(topic) || !hasReader(own(topic, queue)) {
				return nil
			}
			return readers(topic, queue)
		}
	}
	if o.ID != routing.MasterID {
		options.Replication.Master = b.cluster.MasterAddress
	}
	return options
}

// hasReader reports whether a result of Retention.Readers, which may be nil, has a group that reads the queue.
func hasReader(groups iter.Seq2[string, int64]) bool {
	if groups == nil {
		return false
	}
	for _, offset := range groups {
		if offset != math.MaxInt64 {
			return true
		}
	}
	return false
}

// replicationAddress returns Options.HAAddress, or Options.HA with the host for clients if it names a port and no host.
// Otherwise it returns an empty string, which selects the address of the listener.
func (b *Broker) replicationAddress() string {
	if _, port, err := net.SplitHostPort(b.o.HAAddress); err == nil && port != "0" {
		return b.o.HAAddress
	}
	host, port, err := net.SplitHostPort(b.o.HA)
	if err != nil || port == "0" || host != "" && !net.ParseIP(host).IsUnspecified() {
		return ""
	}
	own, _, _ := net.SplitHostPort(b.address)
	return net.JoinHostPort(own, port)
}

// checkStore returns an error if this broker must not open the store.
func (b *Broker) checkStore() error { return errors.Join(b.refuseFiles(), b.checkProtection()) }

// offsetsLoaded puts the broker's limits and rules around the offsets of the node, and loads the other tables.
func (b *Broker) offsetsLoaded(table *nodeoffsets.Table, stored *tables.Offsets) error {
	b.limits.limitProgress(table)
	b.offsets = offsets.New(b.ctx, table, b.tables, b.consumers)
	return b.loadTables(stored)
}

// loadTables reads the topics, the groups and the users. It runs under the store's lock, so that it sees the last
// changes of the previous process, and before recovery.
func (b *Broker) loadTables(stored *tables.Offsets) error {
	if err := b.checkStore(); err != nil { // that process may have changed the store
		return err
	}
	if err := errors.Join(b.settings.Load(), b.tables.Load()); err != nil {
		return err
	}
	b.tables.RestoreGroups(stored)
	if b.o.Users == nil {
		return nil
	}
	return b.o.Users.Reload()
}

func (b *Broker) openScheduler() (err error) {
	o := b.o.Schedule
	o.Levels = schedule.Levels{Delays: b.o.DelayLevels, Load: b.tables.Delayed, Save: b.tables.SetDelayed}
	o.Logger = b.o.Logger
	b.scheduler, err = schedule.Open(b.store, o)
	b.journal = journal.Find(b.store)
	return err
}

// serve begins to accept the connections of clients.
func (b *Broker) serve() {
	o := b.o.Remoting
	o.Handler = b.withTunnels(b.authenticated(b.wrappedHandler()))
	o.Closed = b.forgetConn
	o.Logger = b.o.Logger
	b.server = remoting.NewServer(o)
	for _, l := range b.listeners {
		guarded := exposure.GuardClients(exposure.Broker, l, b.o.Users != nil, b.o.TrustedNetwork)
		b.done.Go(func() { _ = b.server.Serve(guarded) }) // until Close
	}
}
