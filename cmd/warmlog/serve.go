package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// servingJSON is the output of serve with --json. It is printed once the broker accepts clients.
type servingJSON struct {
	Address     string   `json:"address"`
	HA          string   `json:"ha"`
	NameServers []string `json:"nameServers"`
	HTTP        string   `json:"http,omitempty"`
}

func (a *app) serve() *cobra.Command {
	var f serveFlags
	cmd := &cobra.Command{
		Use:   "serve [DIR]",
		Short: "Run a broker for RocketMQ's clients",
		Long: `serve runs a broker for RocketMQ's clients, mqadmin and slaves. Without flags it is a
master with its own name service, which serves only its own account and root on this machine.

Other machines, and on Linux other accounts, need credentials: --admin-file for --listen and
--name-service, and --secret-file or --tls-ca for --self, --ha and --voter. --trusted-network
does without.

If a host name in its own addresses does not resolve yet, as in a new container, it waits for it.

With -c it reads RocketMQ's broker.conf, and has RocketMQ's defaults for the directory, the
name and the name servers: ~/store, the host name, and NAMESRV_ADDR. It then listens on all
interfaces if another address, such as brokerIP1, is no loopback. The name of a flag is a key
there too, as in trusted-network=true. Flags win. mqadmin getBrokerConfig shows the settings,
and updateBrokerConfig changes some of them for good: see docs/reference/settings.md.

With --broker-id it is a slave, which finds its master through --namesrv or --master-ha.
Give each broker of a group the --ha addresses of the others by --replica: a master that
restarts, maybe with a new disk, then first copies the messages that it lacks. It also waits
for one slave before it acknowledges a message, unless --in-sync names another number.
warmlog status shows the state of the group, and warmlog promote makes a slave the master.

With --self and --peers, three or five brokers elect their master. All have the same --peers,
--secret-file and --namesrv, and a new group begins when all of them run. The log and the voter
of a broker share the port of --self. It is open on all interfaces if its host is a name, and
--ha can choose another address for it. The default of --broker-id is derived from --self. To
add brokers, start them with the longer list, and restart the others with it, one by one.
warmlog cluster and warmlog voters reach the group with --lease raft:// and the same list.

--lease is the long form of that, for brokers with ids above 0. It lists three or five voters,
and each broker runs one of them with --voter. Two brokers need warmlog arbiter as the third.
--lease can name an etcd instead. All that is said of --lease also holds for --self.
A message is acknowledged once a majority of the in-sync set has it: see warmlog cluster.
By default, three brokers keep two copies while one of them is down, and five keep three.
If most of that set is lost, run warmlog promote --force at one broker: an unclean election.
Sends pause for --lease-ttl if the master hangs, and for --dead-after if the only slave fails.

After a signal, an elected master hands over. If its successor is still catching up, it first
waits for half of --grace, or all but 10 s if that is more. With --drain it then forwards sends
for 35 s, or as in --drain 10s, until all producers have new routes. That time does not count
for --grace, and /healthz has status 503 during it. Without --lease there is no drain.
Restart the next broker of a group when /readyz of --http has status 200.

By default no message is deleted, and sends are refused above 90 % disk use. --retention,
--retention-bytes and the second number of --disk-limits each turn on only their own limit.

` + archiveHelp,
		Example: `  warmlog serve
  warmlog serve /data/store --http 127.0.0.1:8080
  warmlog serve /data/store --retention 1d --archive 's3://logs/broker-a?max-age=90d'
  warmlog serve -c broker.conf -n 'ns1:9876;ns2:9876' --admin-file admin --secret-file secret
  warmlog serve --dir /data/slave --broker-id 1 --namesrv 127.0.0.1:9876 --listen 127.0.0.1:10921 \
      --ha 127.0.0.1:10922
  warmlog serve /data/a --self a:10912 --peers a:10912,b:10912,c:10912 --secret-file secret \
      --namesrv ns1:9876 --listen :10911 --admin-file admin
  warmlog serve /data/a --broker-id 1 --namesrv ns1:9876 --listen :10911 --ha :10912 \
      --lease raft://a:10913,b:10913,c:10913 --voter :10913 --init --admin-file admin --secret-file secret`,
		Args: optionalDir,
		// Before cobra checks which flags are required together.
		PreRunE: func(cmd *cobra.Command, _ []string) error { return f.applyFile(cmd.Flags()) },
		RunE: func(cmd *cobra.Command, _ []string) error {
			f.reportFile(cmd.Context(), a.logger()) // first, because it can explain an error
			if f.applied.HasPassword {
				a.warnIfOpen(f.file)
			}
			if err := f.check(); err != nil {
				return misuse{err}
			}
			f.raiseMemory(a.logger())
			return a.runServe(cmd.Context(), &f)
		},
	}
	f.register(cmd)
	groupHelp(cmd)
	return cmd
}

func (a *app) runServe(ctx context.Context, f *serveFlags) error {
	o, err := f.options()
	if err != nil {
		return err
	}
	s := a.newShutdown(f.grace, "clients")
	o.Logger, o.Store.Events.Closing = a.logger(), s.waiting
	running, stop := a.untilEOF(ctx, f.untilEOF) // the end of the input ends waits, but no recovery of the store
	defer stop()
	// The lease is first, so that the other brokers have this voter while a name of this one does not resolve.
	lease, err := f.lease.openForBroker(running, &o)
	if err != nil {
		return err
	}
	var b *broker.Broker
	defer func() {
		if b == nil && lease != nil {
			_ = lease.Close() // the failure of the start says more
		}
	}()
	if f.nameService != "" {
		limits := o.Remoting
		limits.Logger = o.Logger
		names, address, err := startNameService(running, f.nameService, o.Dir, limits, o.Users, o.TrustedNetwork)
		if err != nil {
			return err
		}
		defer names.Close()
		o.NameServers = append(o.NameServers, address)
	}
	var web net.Listener
	if f.http != "" {
		if web, err = listenWhenResolved(running, o.Logger, f.http); err != nil {
			return fmt.Errorf("--http: %w", err)
		}
		defer web.Close()
		f.http = web.Addr().String()
	}
	o.Given, o.AsWritten = f.given, f.applied.AsWritten
	b, closeBroker, err := openBroker(ctx, running, o, lease, s)
	if err != nil {
		return err
	}
	parts.Of(b.Store()).Replication.WarnOfLoopback(f.lease.endpoints...)
	o.Logger.Info(describeRetention(b.Store().Retention()))
	if o.Store.Archive.Bucket != nil {
		o.Logger.Info(describeArchive(o.Store.Archive))
	}
	if web != nil {
		server := serveHTTP(web, b, o.Logger)
		defer server.Close()
	}
	if a.json {
		_ = writeJSON(a.out, servingJSON{b.Address(), b.Node().Address().String(), o.NameServers, f.http})
	} else {
		printf(a.out, "broker %s %d at %s, name servers %s\n",
			printable(o.Name), o.ID, b.Address(), strings.Join(o.NameServers, ";"))
		if web != nil {
			printf(a.out, "status page at http://%s/\n", f.http)
		}
		if o.ID == 0 {
			printf(a.out, "next: use the name servers in a RocketMQ client, "+
				"then print its messages with 'warmlog cat %s'\n", printable(o.Dir))
		}
	}
	a.announce()
	ctx = running
	<-ctx.Done()
	s.awaitSuccessor(context.WithoutCancel(ctx), b.Store())
	f.drain.run(context.WithoutCancel(ctx), b, o.Logger)
	return s.run(ctx, closeBroker)
}

// openBroker opens a broker with a lease, which may be nil. It waits for host names until running ends. The returned
// function closes both broker and lease.
func openBroker(
	ctx, running context.Context, o broker.Options, lease openLease, s *shutdown,
) (*broker.Broker, func() error, error) {
	o.Lease = lease
	b, err := whenResolved(running, o.Logger, func() (*broker.Broker, error) { return broker.Open(ctx, o) })
	if err != nil {
		return nil, nil, err
	}
	if lease == nil {
		s.waiting("clients") // a failed attempt has left the last step of its own close
		return b, b.Close, nil
	}
	s.waiting("clients or " + leaseStep)
	return b, func() error {
		err := b.Close() // first, because the hand-over may need the vote of this process
		s.waiting(leaseStep)
		return errors.Join(err, lease.Close())
	}, nil
}
