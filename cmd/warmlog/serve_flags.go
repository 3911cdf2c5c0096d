package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/broker/config"
	"github.com/warmlog/warmlog/internal/broker/typed"
	"github.com/warmlog/warmlog/internal/node/exposure"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/routing"
	"github.com/warmlog/warmlog/schedule"
)

// frameOverhead is enough bytes for the header and the properties of a request with a message.
const frameOverhead = 1 << 20

// serveFlags are the table of settings, and the flags of the process, which a client can neither see nor change.
type serveFlags struct {
	config.Settings
	table   config.Table
	file    string
	given   config.Given
	applied config.File

	nameService string // address of the name service in this process; empty: none
	http        string
	protocol    string
	routing     string
	archive     string // pflag would repeat a value that a parser refuses, and so show a secret in it
	replicas    []string
	deadAfter   time.Duration
	security    securityFlags
	access      accessFlags
	lease       leaseFlags
	drain       drainFlag
	grace       time.Duration

	acceptLoss, abandonState, allowUnsigned, revealPasswords, init, untilEOF bool
}

func (f *serveFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	f.Settings = config.Defaults()
	f.table = f.Table()
	f.table.Register(flags)

	flags.StringVarP(&f.file, config.FileFlag, "c", "", "`file` with settings, such as RocketMQ's broker.conf")
	f.drain.register(cmd)
	flags.Var(typed.Duration(&f.grace, defaultGrace), "grace", "maximum duration of the shutdown after a signal")
	registerUntilEOF(cmd, &f.untilEOF)
	config.Assign(flags, config.General)

	flags.StringVar(&f.nameService, "name-service", defaultNameService, "address of its own name service")
	flags.StringVar(&f.http, "http", "",
		"address of the status page, /metrics, /healthz, /readyz and /debug/pprof/, "+
			"without authentication (default none)")
	config.Assign(flags, config.Addresses)

	flags.BoolVar(&f.acceptLoss, "accept-loss", false, "start although log segments are missing or, without --lease, "+
		"replicas are not reachable; messages that only they have are lost")
	flags.BoolVar(&f.abandonState, "abandon-state", false,
		"import a store of RocketMQ although it has state that cannot be continued; inspect lists it")
	config.Assign(flags, config.Store)

	flags.StringVar(&f.archive, "archive", "", "`location` that keeps the messages which retention deletes: "+
		"a directory or s3://BUCKET/PREFIX, with parameters such as ?max-age=90d; or abandon (default none)")
	config.Assign(flags, config.Retention)

	flags.StringVar(&f.routing, "routing", "balanced",
		"rules for sending consumers to slaves: balanced, rocketmq, or some of able,share,near,hold,steady")
	config.Assign(flags, config.SlaveReads)

	flags.StringVar(&f.protocol, "protocol", "warmlog", "protocol of the master: warmlog or rocketmq")
	flags.Var(typed.Addresses(&f.replicas), "replica", "--ha address of another broker of this name; "+
		"a starting master first copies what it lacks from it; can be repeated")
	registerDeadAfter(cmd, &f.deadAfter)
	config.Assign(flags, config.Replication)

	f.lease.peers.register(cmd)
	f.lease.register(cmd)
	f.lease.registerVoter(cmd)
	f.lease.registerTTL(cmd)
	flags.BoolVar(&f.init, "init", false, "with --lease, let this broker be the first master of a new cluster, "+
		"once the brokers beside the voters have answered; no effect once its store has been a master or slave")
	config.Assign(flags, config.Election)

	f.security.register(cmd)
	f.access.register(cmd)
	flags.BoolVar(&f.allowUnsigned, "allow-unsigned", false,
		"serve a store or configuration that has RocketMQ's access control to all clients")
	flags.BoolVar(&f.revealPasswords, "reveal-passwords", false,
		"give super users the passwords of users over TLS; RocketMQ's proxy needs them to verify its clients")
	config.Assign(flags, config.Security)
}

// applyFile completes the command line from the configuration file, if there is one.
func (f *serveFlags) applyFile(flags *pflag.FlagSet) error {
	if f.given = config.GivenFlags(flags); !f.given.Has(config.FileFlag) {
		return nil
	}
	file, err := f.ApplyFile(f.file, f.table, flags)
	f.given, f.applied = file.Given, file
	return err
}

// reportFile logs where the configuration file has another effect than in RocketMQ.
func (f *serveFlags) reportFile(ctx context.Context, logger *slog.Logger) {
	if unused := f.applied.Unused; len(unused) > 0 {
		logger.Warn("keys of the configuration file have no effect", "file", f.file, "keys", strings.Join(unused, " "))
	}
	for _, notice := range f.applied.Notices {
		logger.Log(ctx, notice.Level, notice.Text, "file", f.file)
	}
}

// raiseMemory makes room for a message of the maximum size. Its producer would otherwise lose its connection.
func (f *serveFlags) raiseMemory(logger *slog.Logger) {
	if f.MaxMemory < f.MinMemory() && f.given.Has("max-memory") {
		logger.Warn("--max-memory is raised, because no message of --max-message-size would fit: raise the former, "+
			"or lower the latter", "given", f.MaxMemory, "used", f.MinMemory())
	}
	f.MaxMemory = max(f.MaxMemory, f.MinMemory())
}

// check validates the flags, and sets the defaults that depend on others.
func (f *serveFlags) check() error {
	if err := f.checkPeers(); err != nil {
		return err
	}
	if (len(f.NameServers) > 0 || f.ID != 0) && !f.given.Has("name-service") {
		f.nameService = ""
	}
	if f.Threshold > 0 && !f.given.Has("policy") {
		f.Policy = getmessage.Distance
	}
	if !f.given.Has("max-frame") {
		f.MaxFrame = max(f.MaxFrame, f.MaxBody+frameOverhead, f.MaxTable+frameOverhead)
	}
	f.FitTo(config.MemoryLimit(), f.given.Has)
	f.lease.hasTTL = f.given.Has("lease-ttl")
	err := errors.Join(f.table.Check(), f.checkAddresses(), f.checkDeduplication(), f.lease.check(),
		checkDeadAfter(f.deadAfter), f.drain.check())
	if err != nil {
		return err
	}
	if err := f.table.CheckOpposites(func(name string) bool { return slices.Contains(f.given, name) }); err != nil {
		return err
	}
	switch {
	case f.Dir == "" || f.Name == "" || f.Listen == "" || f.HA == "":
		return errors.New("--dir, --broker-name, --listen and --ha must not be empty")
	case f.revealPasswords && f.access.admin == "":
		return errors.New("--reveal-passwords requires --admin-file")
	case f.grace < 0:
		return errors.New("--grace must not be negative")
	}
	return f.checkRole()
}

// checkRole refuses flags that leave it unclear how the broker finds its master.
func (f *serveFlags) checkRole() error {
	switch hasLease := f.lease.isSet(); {
	case f.lease.peers.list != nil && (f.ID == 0 || f.protocol != "warmlog"):
		return errors.New("--self excludes --broker-id 0 and --protocol rocketmq")
	case hasLease && (f.ID == 0 || f.protocol != "warmlog" || len(f.replicas) > 0 || f.MasterHA != ""):
		return errors.New("--lease requires a --broker-id above 0, and excludes --replica, --master-ha and " +
			"--protocol rocketmq")
	case !hasLease && f.init:
		return errors.New("--init requires --lease")
	case !hasLease && f.ID != 0 && len(f.NameServers) == 0 && f.nameService == "" && f.MasterHA == "":
		return errors.New("a slave requires --namesrv or --master-ha to find its master")
	}
	return nil
}

// checkDeduplication has the ranges of warmlog.Deduplication, whose errors would not name the flags.
func (f *serveFlags) checkDeduplication() error {
	switch d := f.Deduplication; {
	case d.Window > 0 && d.Window < time.Millisecond:
		return errors.New("--deduplicate must be 0 or at least 1ms")
	case d.MaxBytes > 0 && (d.MaxBytes < 64<<10 || d.MaxBytes > 16<<30):
		return errors.New("--deduplicate-memory must be 64KiB to 16GiB")
	}
	return nil
}

func (f *serveFlags) checkAddresses() (err error) {
	if f.MasterHA != "" {
		if f.MasterHA, err = parseAddress("master-ha", f.MasterHA); err != nil {
			return err
		}
	}
	for _, flag := range []struct{ name, address string }{
		{"listen", f.Listen}, {"advertise", f.Advertise}, {"ha", f.HA}, {"advertise-ha", f.AdvertiseHA},
		{"name-service", f.nameService}, {"http", f.http},
	} {
		if _, _, err := net.SplitHostPort(flag.address); err != nil && flag.address != "" {
			return fmt.Errorf("--%s: %w", flag.name, err)
		}
	}
	return nil
}

// options returns the options of the broker, without its lease and logger. It reads the files that flags name.
func (f *serveFlags) options() (o broker.Options, err error) {
	o = broker.Options{
		Dir: f.Dir, Cluster: f.Cluster, Name: f.Name, ID: f.ID,
		Listen: f.Listen, Address: f.Advertise, HA: f.HA, HAAddress: f.AdvertiseHA, NameServers: f.NameServers,
		Acks: f.InSync, Replicas: f.replicas, AcceptLoss: f.acceptLoss && !f.lease.isSet(), Init: f.init,
		DeadAfter: f.deadAfter, AllowUnsigned: f.allowUnsigned, AbandonState: f.abandonState,
		RevealPasswords: f.revealPasswords, NoSlaveRead: !f.SlaveRead, Zone: f.Zone,
		NoProducers: f.Permission&config.Write == 0, NoConsumers: f.Permission&config.Read == 0,
		NoAutoTopics: !f.AutoTopics, NoAutoGroups: !f.AutoGroups, DefaultQueues: f.DefaultQueues,
		NoSQLFilters: f.NoSQLFilters, DelayLevels: f.DelayLevels, MaxTable: f.MaxTable, MaxUnacked: f.MaxUnacked,
		PopByDefault: f.PopByDefault, PopShare: f.PopShare,
		Schedule: schedule.Options{MaxWaiting: f.MaxTimers},
		Transactions: broker.TransactionOptions{
			Timeout: f.CheckAfter, CheckInterval: f.CheckEvery, MaxChecks: f.MaxChecks, MaxOpen: f.MaxOpenHalves,
		},
		Remoting: connectionOptions(&f.Settings),
		Store: warmlog.Options{
			SegmentSize: f.SegmentSize, LockWait: f.LockWait, MaxUnsynced: f.MaxUnsynced, MaxBody: f.MaxBody,
			NoIndex: !f.Index, NoVerify: f.NoVerify, Policy: f.Policy, Memory: f.Memory(),
			ReadAheadBytes: f.ReadAhead, Retention: f.Retention, AcceptLoss: f.acceptLoss,
			Deduplication: f.Deduplication, BacklogCacheBytes: f.BacklogCache,
		},
	}
	if f.Written {
		o.Store.Durability = warmlog.Written
	}
	if f.MasterHA != "" {
		o.Master = replication.At(f.MasterHA)
	}
	if o.Store.Archive, err = parseArchiveFlag(f.archive); err != nil {
		return o, fmt.Errorf("--archive: %w", err)
	}
	if o.Rules, err = routing.ParseRules(f.routing); err != nil {
		return o, misuse{fmt.Errorf("--routing: %w", err)}
	}
	if o.Protocol, err = parseProtocol(f.protocol); err == nil {
		err = f.security.check(o.Protocol, true)
	}
	if err != nil {
		return o, misuse{err}
	}
	if o.Security, err = f.security.load(); err != nil {
		return o, err
	}
	o.TrustedNetwork = f.security.trusted
	if o.Remoting.TLS, o.Users, err = f.access.load(f.Dir); err != nil {
		return o, err
	}
	return o, f.checkPorts(&o)
}

// checkPorts returns an error for each port that is going to lack the credentials that it needs. So the operator learns
// of all at once, and before the first one is served.
func (f *serveFlags) checkPorts(o *broker.Options) error {
	forClients := func(port, address string) error {
		return exposure.CheckClients(port, exposure.Planned(address), "Options", o.Users != nil, o.TrustedNetwork)
	}
	return errors.Join(
		forClients(exposure.Broker, o.Listen), forClients(exposure.NameService, f.nameService),
		checkPeerPort(exposure.Replication, o.HA, o.Security), checkPeerPort(exposure.Voter, f.lease.voter, o.Security))
}

// connectionOptions returns the limits for the clients of a broker or name service.
func connectionOptions(s *config.Settings) remoting.Options {
	return remoting.Options{
		RequireTLS: s.RequireTLS, MaxFrame: s.MaxFrame, MaxConns: s.MaxConns, MaxUnanswered: s.MaxUnanswered,
		MaxMemory: s.MaxMemory, Idle: s.Idle,
	}
}
