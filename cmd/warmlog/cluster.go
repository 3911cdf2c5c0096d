package main

import (
	"context"
	"fmt"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/internal/node/clustername"
	"github.com/warmlog/warmlog/replication"
)

// clusterJSON is the output of cluster with --json.
type clusterJSON struct {
	Cluster string               `json:"cluster"`
	Epoch   int64                `json:"epoch"`
	Leader  *replication.Member  `json:"leader"` // null: there is none
	InSync  []replication.Member `json:"inSync"`
	// Inherited is as in [replication.Cluster].
	Inherited bool `json:"inherited,omitempty"`
}

func (a *app) cluster() *cobra.Command {
	var f groupFlags
	cmd := &cobra.Command{
		Use:   "cluster --lease raft://HOST:PORT,...",
		Short: "Show the leader and the in-sync set of a cluster",
		Long: `cluster shows the state of a cluster whose leader is elected by voters or with etcd: the
leader, its epoch, and the in-sync set. A majority of this set has each acknowledged message,
and only its nodes can become the leader. Voters demand the secret and the TLS of the brokers.

With --in-sync N the set keeps at least N+1 nodes, so it can list nodes that are down.
warmlog status at the leader shows those that keep up now.

Using etcd

etcd 3.4 or later can grant the lease in place of voters. Two brokers are then enough, and
several groups can share one etcd. The rest of docs/replication.md applies unchanged.

  1. Run three members of etcd. Anyone who can write to etcd chooses the master, so protect
     it, and give the brokers --lease-user-file, --lease-ca, --lease-cert and --lease-key.
  2. Start the brokers without --voter. Name each member in --lease, and not a load balancer,
     so that a broker can avoid a member that hangs. One broker gets --init for its first start:
       warmlog serve /data/a --broker-id 1 --namesrv ns1:9876 --listen :10911 --ha :10912 \
           --lease etcd://e1:2379,e2:2379,e3:2379 --init --admin-file admin --secret-file secret
  3. Check the result with this command, and remove --init.

While etcd elects its own leader, which takes 1 to 2 s, the master cannot renew its lease, but etcd
extends it afterwards. Before etcd 3.4.31 and 3.5.13, a member that stalls for longer than
--lease-ttl (default 2s) can revoke the lease, which causes a needless fail-over. While etcd has
no majority, no broker can be elected, but the master continues as long as a majority of its
in-sync set follows it.

Restoring etcd

You need no backup of etcd, because the brokers can fill an empty one. They use a new etcd once
it answers at more of the addresses in --lease than the old one does. If you restore fewer
members than that, restart the brokers with only those addresses.

With an empty etcd, the master stops accepting messages, and no broker is elected:

  1. Start all brokers that still have their disks, without --init.
  2. Force the promotion of any one. Only the messages that none of them has are lost:
       warmlog promote --broker a:10911 --force
  3. Wait until this command lists all brokers as in sync.

If you restore a snapshot while all brokers run and reach each other, do nothing else. If a
broker is down or cut off, the snapshot's old in-sync set could elect one that lacks messages:

  1. Stop all brokers.
  2. Restore each member (since etcd 3.5 with etcdutl), and start it on the new directory:
       etcdctl snapshot restore snapshot.db --data-dir /data/etcd-restored
  3. Delete the group's keys:
       etcdctl del --prefix /warmlog/DefaultCluster/broker-a/
  4. Continue with the steps for an empty etcd.`,
		Example: `  warmlog cluster --lease raft://a:10913,b:10913,c:10913 --secret-file secret
  warmlog cluster --lease etcd://10.0.0.1:2379 --cluster DefaultCluster/broker-b --json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := f.check(); err != nil {
				return misuse{err}
			}
			return a.runCluster(cmd.Context(), &f)
		},
	}
	f.register(cmd)
	return cmd
}

// clusterTimeout limits the wait for the voters or for etcd.
const clusterTimeout = 5 * time.Second

// read returns the state of the lease of a cluster.
func (f *leaseFlags) read(ctx context.Context, user leaseUser) (replication.Cluster, error) {
	lease, err := f.open(user)
	if err != nil {
		return replication.Cluster{}, err
	}
	defer lease.Close()
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	return lease.Watch(ctx, 0)
}

func (a *app) runCluster(ctx context.Context, f *groupFlags) error {
	user, err := f.findUser(ctx)
	if err != nil {
		return err
	}
	name := user.cluster
	c, err := f.lease.read(ctx, user)
	if err != nil {
		return err
	}
	// etcd answers for any name, so only its keys show which default is in use. The user may lack access to the second.
	if len(c.InSync) == 0 && f.lease.voters == nil && !f.changed("cluster") {
		user.cluster = clustername.Embedded
		if other, err := f.lease.read(ctx, user); err == nil && len(other.InSync) > 0 {
			name, c = user.cluster, other
		}
	}
	if len(c.InSync) == 0 {
		return fmt.Errorf("cluster %s has never had a leader", name)
	}
	if a.json {
		return writeJSON(a.out, clusterJSON{name, c.Epoch, c.Leader, c.InSync, c.Inherited})
	}
	leader := "none"
	if c.Leader != nil {
		leader = printable(c.Leader.Name) + " at " + printable(c.Leader.Address)
	}
	printf(a.out, "cluster  %s\nleader   %s\nepoch    %d\n\n", printable(name), leader, c.Epoch)
	if c.Inherited {
		printf(a.out, "The voters have begun again, so this set may be old. The next election needs all brokers.\n\n")
	}
	w := tabwriter.NewWriter(a.out, 0, 8, 2, ' ', 0)
	printf(w, "in sync\taddress\tstore\n")
	for _, m := range c.InSync {
		printf(w, "%s\t%s\t%s\n", printable(m.Name), printable(m.Address), printable(m.ID))
	}
	return w.Flush()
}
