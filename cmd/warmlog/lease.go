package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/broker/typed"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/node/clustername"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/etcdlease"
	"github.com/warmlog/warmlog/replication/raftlease"
)

const (
	raftScheme = "raft://"
	etcdScheme = "etcd://"

	// defaultCluster is the name of the lease of brokers without --cluster and --broker-name.
	defaultCluster = clustername.Broker

	// The shortest leases that the packages accept.
	minRaftTTL = time.Second
	minEtcdTTL = 2 * time.Second

	// leaseStep is what a shutdown waits for while it closes the lease.
	leaseStep = "the lease"
)

// leaseFlags select the voters or the etcd that elect the leader of a cluster.
type leaseFlags struct {
	url    string
	voter  string        // the address at which this process runs a voter; empty: it runs none
	ttl    time.Duration // counts only with hasTTL: each lease has a default of its own
	hasTTL bool
	etcd   etcdFlags
	peers  peerFlags // only serve has them, in place of url and voter

	voters, endpoints []string // check sets one of them
}

// etcdFlags name the files that protect the connections to etcd.
type etcdFlags struct{ cert, key, ca, user string }

// register adds the flags of a command that works with both leases.
func (f *leaseFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.url, "lease", "",
		"the voters that elect the master, as in raft://HOST:PORT,HOST:PORT,HOST:PORT; or etcd://HOST:2379,HOST:2379")
	flags.StringVar(&f.etcd.user, "lease-user-file", "", "file with USER:PASSWORD for etcd; needs TLS outside loopback")
	flags.StringVar(&f.etcd.ca, "lease-ca", "", "PEM file with the certificates that sign those of etcd; enables TLS")
	flags.StringVar(&f.etcd.cert, "lease-cert", "", "PEM file with the client certificate for etcd; enables TLS")
	flags.StringVar(&f.etcd.key, "lease-key", "", "PEM file with the key of --lease-cert")
	cmd.MarkFlagsRequiredTogether("lease-cert", "lease-key")
}

// registerVoter adds the flag of a command that can run a voter.
func (f *leaseFlags) registerVoter(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.voter, "voter", "",
		"run one of the voters of --lease: the `address` at which it listens, such as :10913")
}

// registerTTL adds the flag of a command that can hold the lease.
func (f *leaseFlags) registerTTL(cmd *cobra.Command) {
	cmd.Flags().Var(typed.Duration(&f.ttl, 10*time.Second), "lease-ttl", "duration of the lease: the time until "+
		"another broker replaces a silent master (default 1.5s with voters, 2s with etcd)")
}

// check parses the URL, if there is one, and refuses the flags that do not fit its lease.
func (f *leaseFlags) check() error {
	if err := f.parseURL(); err != nil {
		return fmt.Errorf("--lease: %w", err)
	}
	isRaft := f.voters != nil || f.peers.list != nil
	switch {
	case f.voter != "" && !isRaft:
		return errors.New("--voter requires --lease raft://HOST:PORT,... with the addresses of all voters")
	case isRaft && f.etcd != etcdFlags{}:
		return errors.New("--lease-user-file, --lease-ca and --lease-cert are for etcd: " +
			"voters use --secret-file, --tls-ca and --tls-cert")
	case f.exposesPassword():
		return errors.New("the password in --lease-user-file would reach an unverified etcd in plain text: " +
			"enable TLS at etcd, and set --lease-ca")
	case f.voter != "" && !hasFixedPort(f.voter):
		return fmt.Errorf("--voter is %q, must be HOST:PORT or :PORT, with the port that --lease has for it", f.voter)
	case !f.hasTTL:
	case !f.isSet():
		return errors.New("--lease-ttl requires --lease or --self")
	case isRaft && f.ttl < minRaftTTL:
		return fmt.Errorf("--lease-ttl is %v, must be at least %v", f.ttl, minRaftTTL)
	case !isRaft && (f.ttl < minEtcdTTL || f.ttl%time.Second != 0):
		return fmt.Errorf("--lease-ttl is %v, must be whole seconds, at least %v", f.ttl, minEtcdTTL)
	}
	return nil
}

// isSet reports whether the flags name a lease.
func (f *leaseFlags) isSet() bool { return f.url != "" || f.peers.list != nil }

// exposesPassword reports whether the login to etcd would leave this machine without TLS, which always verifies etcd.
func (f *leaseFlags) exposesPassword() bool {
	isRemote := func(endpoint string) bool { return !isThisMachine(endpoint) }
	return f.etcd.user != "" && f.etcd.ca == "" && f.etcd.cert == "" && slices.ContainsFunc(f.endpoints, isRemote)
}

// hasFixedPort reports whether others can know the port of a listener with an address.
func hasFixedPort(address string) bool {
	_, name, err := net.SplitHostPort(address)
	if err != nil {
		return false
	}
	port, err := net.LookupPort("tcp", name)
	return err == nil && port != 0
}

func (f *leaseFlags) parseURL() (err error) {
	switch list := strings.Join(typed.Fields(f.url), ","); {
	case f.url == "":
	case strings.HasPrefix(list, raftScheme):
		f.voters, err = raftlease.ParseURL(plainURL(list, raftScheme))
	case strings.HasPrefix(list, etcdScheme):
		f.endpoints, err = etcdlease.ParseURL(plainURL(list, etcdScheme))
	default:
		err = fmt.Errorf("%q begins with neither %s nor %s", list, raftScheme, etcdScheme)
	}
	return err
}

// plainURL returns a list of addresses with one scheme. People may repeat it for each address.
func plainURL(list, scheme string) string {
	items := strings.Split(list, ",")
	for i, item := range items {
		items[i] = strings.TrimSuffix(strings.TrimPrefix(item, scheme), "/")
	}
	return scheme + strings.Join(items, ",")
}

// openLease is a lease of either kind.
type openLease interface {
	replication.Lease
	io.Closer
}

// leaseUser describes the process that opens a lease. etcd needs only the cluster.
type leaseUser struct {
	cluster  string
	dir      string // of its store, or of an arbiter; only a voter needs it
	security replication.Security
	logger   *slog.Logger
}

// open returns the lease of a cluster.
func (f *leaseFlags) open(u leaseUser) (openLease, error) {
	if f.voters != nil {
		return f.openVoters(u)
	}
	o := etcdlease.Options{Endpoints: f.endpoints, Cluster: u.cluster, TTL: f.givenTTL()}
	var err error
	if o.TLS, err = loadTLS(f.etcd.cert, f.etcd.key, f.etcd.ca); err != nil {
		return nil, err
	}
	if f.etcd.user != "" {
		if o.Username, o.Password, err = readLogin(f.etcd.user); err != nil {
			return nil, err
		}
	}
	return etcdlease.Open(o)
}

// openForBroker returns the lease of a broker, or nil if it has none. It waits for the host names that it needs.
func (f *leaseFlags) openForBroker(ctx context.Context, o *broker.Options) (openLease, error) {
	if !f.isSet() {
		return nil, nil
	}
	if f.etcd.user != "" { // the login needs a member at once, and its error does not show a failed lookup
		hosts := make([]string, len(f.endpoints))
		for i, endpoint := range f.endpoints {
			hosts[i], _, _ = net.SplitHostPort(endpoint) // check has parsed it
		}
		if err := awaitName(ctx, o.Logger, hosts...); err != nil {
			return nil, err
		}
	}
	u := leaseUser{cluster: o.Cluster + "/" + o.Name, dir: o.Dir, security: o.Security, logger: o.Logger}
	open := func() (openLease, error) { return f.open(u) }
	if f.peers.list != nil {
		open = func() (openLease, error) { return f.openPeers(o, u) }
	}
	return whenResolved(ctx, o.Logger, func() (openLease, error) { return f.openWithin(ctx, open, o.Store.LockWait) })
}

// openWithin opens the lease of a broker with --wait. The process that has the store also has the directory of the
// voter. With --self it also has the port, which is opened first.
func (f *leaseFlags) openWithin(
	ctx context.Context, open func() (openLease, error), wait time.Duration,
) (openLease, error) {
	const poll = 20 * time.Millisecond
	for until := time.Now().Add(wait); ; {
		lease, err := open()
		isTaken := errors.Is(err, warmlog.ErrInUse) || f.peers.list != nil && errors.Is(err, syscall.EADDRINUSE)
		if !isTaken || !time.Now().Before(until) {
			return lease, err
		}
		if !wake.Pause(ctx, poll) {
			return nil, errStopped
		}
	}
}

// openVoters is open for a lease of voters. With --voter it starts one of them.
func (f *leaseFlags) openVoters(u leaseUser) (*raftlease.Lease, error) {
	o := raftlease.Options{
		Voters: f.voters, Cluster: u.cluster, TTL: f.givenTTL(), Security: u.security, Logger: u.logger,
	}
	if f.voter != "" {
		o.Listen, o.Dir = f.voter, layout.Store(u.dir).VoterDir()
	}
	return raftlease.Open(o)
}

// givenTTL returns --lease-ttl, or 0 for the default of the lease.
func (f *leaseFlags) givenTTL() time.Duration {
	if f.hasTTL {
		return f.ttl
	}
	return 0
}

// groupFlags let a command without a broker reach the lease of a broker group.
type groupFlags struct {
	lease    leaseFlags
	cluster  string
	security securityFlags
	changed  func(flag string) bool
}

// register adds the flags of a command that works with both leases.
func (f *groupFlags) register(cmd *cobra.Command) {
	f.lease.register(cmd)
	f.registerGroup(cmd)
}

// registerForVoters adds the flags of a command that has no use for etcd.
func (f *groupFlags) registerForVoters(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.lease.url, "lease", "", "the voters, as in raft://HOST:PORT,HOST:PORT,HOST:PORT")
	f.registerGroup(cmd)
}

func (f *groupFlags) registerGroup(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.cluster, "cluster", defaultCluster,
		"name of the cluster: --cluster and --broker-name of its brokers, or Options.Cluster of a program; "+
			`without the flag, a program's "default" is found, too`)
	f.changed = cmd.Flags().Changed
	f.security.registerFiles(cmd)
	_ = cmd.MarkFlagRequired("lease")
}

// check validates the flags.
func (f *groupFlags) check() error {
	if err := errors.Join(f.lease.check(), f.security.check(replication.Warmlog, f.lease.voter != "")); err != nil {
		return err
	}
	switch {
	case f.cluster == "":
		return errors.New("--cluster must not be empty")
	case f.lease.url == "":
		return errors.New("--lease must not be empty")
	case f.lease.voters == nil && f.security != securityFlags{}:
		return errors.New("--trusted-network, --secret-file, --tls-ca and --tls-cert are for voters: " +
			"etcd uses --lease-user-file, --lease-ca and --lease-cert")
	}
	return nil
}

// checkForVoters is check for a command that has no use for etcd.
func (f *groupFlags) checkForVoters() error {
	if !strings.HasPrefix(strings.TrimSpace(f.lease.url), raftScheme) {
		return errors.New("--lease must name voters, as in raft://HOST:PORT,HOST:PORT,HOST:PORT")
	}
	return f.check()
}

// user reads the files of the flags.
func (f *groupFlags) user() (leaseUser, error) {
	security, err := f.security.load()
	return leaseUser{cluster: f.cluster, security: security}, err
}

// findUser is user for a command that only asks. Without --cluster it takes the default name that the voters have.
func (f *groupFlags) findUser(ctx context.Context) (leaseUser, error) {
	user, err := f.user()
	if err != nil || f.changed("cluster") || f.lease.voters == nil {
		return user, err
	}
	lease, err := f.lease.openVoters(user)
	if err != nil {
		return user, err
	}
	user.cluster, _ = lease.FindCluster(ctx)
	return user, lease.Close()
}
