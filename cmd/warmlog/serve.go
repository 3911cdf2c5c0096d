package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/nameservice"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/broker/routing"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/replication"
)

// servingJSON is the output of serve with --json. It is printed once the broker accepts clients.
type servingJSON struct {
	Address     string   `json:"address"`
	HA          string   `json:"ha"`
	NameServers []string `json:"nameServers"`
	HTTP        string   `json:"http,omitempty"`
}

// minLeaseTTL is the shortest lease that package etcdlease accepts.
const minLeaseTTL = 2 * time.Second

type serveFlags struct {
	broker      broker.Options
	nameServers string // separated by semicolons
	nameService string // address of the name service in this process; empty: none
	masterHA    string
	http        string
	protocol    string
	routing     string
	slaveRead   bool
	flushed     bool
	clients     remoting.Options
	security    securityFlags
	access      accessFlags
	retention   retentionFlags
	lease       leaseFlags
	drain       drainFlag
	grace       time.Duration
	untilEOF    bool
}

func (a *app) serve() *cobra.Command {
	var f serveFlags
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run a broker for RocketMQ's clients",
		Long: `serve runs a broker for RocketMQ's clients, mqadmin and slaves. Without flags it is a
master with its own name service, reachable from this machine only.

With --broker-id it is a slave, which finds its master through --namesrv or --master-ha.
Give each broker of a group the --ha addresses of the others by --replica: a master that
restarts, maybe with a new disk, then first copies the messages that it lacks.
To promote a slave: mqadmin updateBrokerConfig -b HOST:PORT -k brokerId -v 0. The former
master becomes its slave, also after restarts. With -v 0,force it is promoted although
messages may be lost: the refusal of -v 0 says which, and mqadmin brokerStatus afterwards.

With --lease etcd elects the master of two or more brokers, which have ids above 0. A
message is acknowledged once all brokers of the in-sync set have it: see warmlog cluster.
Three brokers with --in-sync 1 keep two copies while one of them is down.
If that set is lost, promote one broker with -v 0,force: an unclean election.
Sends pause for --lease-ttl if the master fails, and for --dead-after if a slave hangs.

After a signal, a master with a lease hands over. With --drain it then forwards sends for
35 s, or as in --drain=10s, until all producers have new routes. --grace begins afterwards.

In a store that RocketMQ or the release 4e9b361 has written, the defaults of --retention
and --disk-limits delete nothing. Give --retention at each start to delete messages there.`,
		Example: `  warmlog serve
  warmlog serve --dir /data/slave --broker-id 1 --namesrv 127.0.0.1:9876 --listen :10921 --ha :10922
  warmlog serve --dir /data/a --broker-id 1 --namesrv ns1:9876 --lease etcd://etcd1:2379 --listen :10911 --ha :10912 --init`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := f.check(cmd.Flags().Changed); err != nil {
				return misuse{err}
			}
			return a.runServe(cmd.Context(), &f)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&f.broker.Dir, "dir", "warmlog-data", "directory of the store")
	flags.StringVar(&f.broker.Name, "broker-name", "broker-a", "name that a master and its slaves share")
	flags.Int64Var(&f.broker.ID, "broker-id", 0, "0 for the master, another number for a slave")
	flags.StringVar(&f.broker.Cluster, "cluster", "DefaultCluster", "name of the cluster")
	flags.StringVar(&f.broker.Listen, "listen", "127.0.0.1:10911", "address for clients")
	flags.StringVar(&f.broker.Address, "advertise", "", "address that clients get from the name servers, as in a container (default from --listen)")
	flags.StringVar(&f.http, "http", "", "address of the status page, /metrics, /healthz and /debug/pprof/, without authentication (default none)")
	flags.StringVar(&f.broker.HA, "ha", "127.0.0.1:10912", "address for slaves")
	flags.StringVar(&f.nameService, "name-service", "127.0.0.1:9876", "address of its own name service")
	flags.StringVar(&f.nameServers, "namesrv", "", "addresses of other name servers, separated by semicolons")
	flags.StringVar(&f.masterHA, "master-ha", "", "address of the master for slaves (default from the name servers)")
	flags.StringVar(&f.protocol, "protocol", "warmlog", "protocol of the master: warmlog or rocketmq")
	flags.BoolVar(&f.slaveRead, "slave-read", true, "send consumers to slaves")
	flags.BoolVar(&f.broker.NoSQLFilters, "no-sql-filters", false, "refuse consumers that filter by SQL92")
	flags.StringVar(&f.routing, "routing", "balanced", "rules for sending consumers to slaves: balanced, rocketmq, or some of able,share,near,hold,steady")
	flags.Int64Var(&f.broker.Store.ReadAheadBytes, "read-ahead-bytes", 0,
		"memory that consumers of old messages share (default a sixteenth of the memory limit, at most 1 GiB)")
	flags.Int64Var(&f.broker.Store.Memory.Bytes, "threshold", 0, "bytes behind the end of the log from which consumers are sent to slaves (default by page residency)")
	flags.StringVar(&f.broker.Zone, "zone", "", "zone of the broker; consumers prefer a slave in theirs")
	flags.Int64Var(&f.broker.Store.SegmentSize, "segment-size", 0, "bytes of a log segment of a new store (default 1 GiB)")
	flags.BoolVar(&f.flushed, "flushed", false, "sync messages to disk before they are acknowledged")
	flags.StringSliceVar(&f.broker.Replicas, "replica", nil, "--ha address of another broker of this name; a starting master first copies what it lacks from it; can be repeated")
	flags.BoolVar(&f.broker.AcceptLoss, "accept-loss", false, "start a master without replicas that are not reachable; messages that only they have are lost")
	flags.IntVar(&f.broker.Acks, "in-sync", 0, "number of slaves that must have a message before it is acknowledged; RocketMQ's never count")
	flags.IntVar(&f.clients.MaxConns, "max-connections", 20000, "maximum connections of the broker, and of the name service")
	f.security.register(cmd)
	f.access.register(cmd)
	f.lease.register(cmd)
	flags.DurationVar(&f.lease.options.TTL, "lease-ttl", 10*time.Second,
		"duration of the lease, in whole seconds: the time until another broker replaces a failed master")
	registerDeadAfter(cmd, &f.broker.DeadAfter)
	f.retention.register(cmd)
	f.drain.register(cmd)
	flags.BoolVar(&f.broker.Init, "init", false, "with --lease, let this broker be the first master of a new cluster; no effect once its store has been a master or slave")
	flags.Int64Var(&f.clients.MaxMemory, "max-memory", 512<<20, "maximum bytes buffered for all clients, beyond 64 KiB each")
	flags.DurationSliceVar(&f.broker.DelayLevels, "delay-levels", nil, "delays of level 1, 2 and so on, as in 1s,5s,24h (default RocketMQ's 18)")
	flags.Lookup("delay-levels").DefValue = "" // the help would show []
	flags.DurationVar(&f.broker.Transactions.Timeout, "transaction-timeout", 6*time.Second, "age of an open transaction at which its producers are asked for the result")
	flags.DurationVar(&f.broker.Transactions.CheckInterval, "transaction-check-interval", 30*time.Second, "time after which they are asked again")
	flags.IntVar(&f.broker.Transactions.MaxChecks, "transaction-check-max", 15, "number of checks after which its message moves to TRANS_CHECK_MAX_TIME_TOPIC")
	flags.DurationVar(&f.grace, "grace", defaultGrace, "maximum duration of the shutdown after a signal")
	flags.BoolVar(&f.untilEOF, "until-eof", false, "shut down at the end of standard input")
	_ = flags.MarkHidden("until-eof") // for parent processes
	return cmd
}

// check validates the flags. It removes the default name service of a broker that needs none.
func (f *serveFlags) check(changed func(string) bool) (err error) {
	if (f.nameServers != "" || f.broker.ID != 0) && !changed("name-service") {
		f.nameService = ""
	}
	addresses := map[string]string{"listen": f.broker.Listen, "ha": f.broker.HA, "name-service": f.nameService, "master-ha": f.masterHA,
		"http": f.http, "advertise": f.broker.Address}
	for _, address := range strings.Split(f.nameServers, ";") {
		addresses["namesrv "+address] = address
	}
	for name, address := range addresses {
		if _, _, err := net.SplitHostPort(address); err != nil && address != "" {
			return fmt.Errorf("--%s: %w", name, err)
		}
	}
	if f.broker.Rules, err = routing.ParseRules(f.routing); err != nil {
		return fmt.Errorf("--routing: %w", err)
	}
	if f.broker.Protocol, err = parseProtocol(f.protocol); err != nil {
		return err
	}
	if err := f.security.check(f.broker.Protocol, true); err != nil {
		return err
	}
	if err := errors.Join(f.lease.check(), f.retention.check(changed), checkDeadAfter(f.broker.DeadAfter)); err != nil {
		return err
	}
	if err := f.drain.check(); err != nil {
		return err
	}
	switch ttl := f.lease.options.TTL; {
	case f.broker.Dir == "" || f.broker.Name == "" || f.broker.Listen == "" || f.broker.HA == "":
		return errors.New("--dir, --broker-name, --listen and --ha must not be empty")
	case f.clients.MaxConns <= 0 || f.clients.MaxMemory <= 0:
		return errors.New("--max-connections and --max-memory must be positive")
	case f.broker.ID < 0 || f.broker.Acks < 0 || f.broker.Store.SegmentSize < 0 || f.broker.Store.Memory.Bytes < 0 || f.grace < 0:
		return errors.New("--broker-id, --in-sync, --segment-size, --threshold and --grace must not be negative")
	case f.broker.Store.ReadAheadBytes < 0:
		return errors.New("--read-ahead-bytes must not be negative")
	case f.lease.url != "" && (f.broker.ID == 0 || f.protocol != "warmlog" || len(f.broker.Replicas) > 0 || f.masterHA != "" || f.broker.AcceptLoss):
		return errors.New("--lease requires a --broker-id above 0, and excludes --replica, --accept-loss, --master-ha and --protocol rocketmq")
	case f.lease.url == "" && f.broker.Init:
		return errors.New("--init requires --lease")
	case f.lease.url == "" && changed("lease-ttl"):
		return errors.New("--lease-ttl requires --lease")
	case ttl < minLeaseTTL || ttl%time.Second != 0:
		return fmt.Errorf("--lease-ttl is %v, must be whole seconds, at least %v", ttl, minLeaseTTL)
	case f.lease.url == "" && f.broker.ID != 0 && f.nameServers == "" && f.nameService == "" && f.masterHA == "":
		return errors.New("a slave requires --namesrv or --master-ha to find its master")
	}
	return nil
}

func (a *app) runServe(ctx context.Context, f *serveFlags) error {
	security, err := f.security.load()
	if err != nil {
		return err
	}
	if f.clients.TLS, f.broker.Users, err = f.access.load(f.broker.Dir); err != nil {
		return err
	}
	s := a.newShutdown(f.grace, "clients")
	retentionOff := f.retention.applyTo(f.broker.Dir)
	o := f.broker
	o.Security, o.Store.Retention = security, f.retention.Retention
	o.Remoting, o.Logger, o.NoSlaveRead, o.Store.Events.Closing = f.clients, a.logger(slog.LevelInfo), !f.slaveRead, s.waiting
	if f.flushed {
		o.Store.Durability = warmlog.Flushed
	}
	if o.Store.Memory.Bytes > 0 {
		o.Store.Policy = getmessage.Distance
	}
	if f.masterHA != "" {
		o.Master = replication.At(f.masterHA)
	}
	if f.nameServers != "" {
		o.NameServers = strings.Split(f.nameServers, ";")
	}
	if f.nameService != "" {
		l, err := net.Listen("tcp", f.nameService)
		if err != nil {
			return err
		}
		limits := f.clients
		limits.Logger = o.Logger
		names := nameservice.NewServer(limits)
		names.Users = o.Users
		go func() { _ = names.Serve(l) }()
		defer names.Close()
		o.NameServers = append(o.NameServers, l.Addr().String())
	}
	if f.lease.url != "" {
		lease, err := f.lease.open(o.Cluster + "/" + o.Name)
		if err != nil {
			return err
		}
		defer lease.Close()
		o.Lease = lease
	}
	var web net.Listener
	if f.http != "" {
		if web, err = net.Listen("tcp", f.http); err != nil {
			return fmt.Errorf("--http: %w", err)
		}
		defer web.Close()
		f.http = web.Addr().String()
	}
	o.Logger.Info(f.retention.String())
	if retentionOff != "" {
		o.Logger.Warn(string(retentionOff))
	}
	b, err := broker.Open(ctx, o)
	if err != nil {
		return err
	}
	if web != nil {
		server := serveHTTP(web, b, retentionOff, o.Logger)
		defer server.Close()
	}
	if a.json {
		_ = writeJSON(a.out, servingJSON{b.Address(), b.Node().Address().String(), o.NameServers, f.http})
	} else {
		printf(a.out, "broker %s %d at %s, name servers %s\n", o.Name, o.ID, b.Address(), strings.Join(o.NameServers, ";"))
		if web != nil {
			printf(a.out, "status page at http://%s/\n", f.http)
		}
		if o.ID == 0 {
			printf(a.out, "next: use the name servers in a RocketMQ client, then print its messages with 'warmlog cat %s'\n", o.Dir)
		}
	}
	a.flush()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	if f.untilEOF {
		go func() {
			_, _ = io.Copy(io.Discard, a.in)
			stop()
		}()
	}
	<-ctx.Done()
	f.drain.run(context.WithoutCancel(ctx), b, o.Logger)
	return s.run(ctx, b.Close)
}
