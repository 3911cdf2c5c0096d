package main

import (
	"context"
	"fmt"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/replication"
)

// clusterJSON is the output of cluster with --json.
type clusterJSON struct {
	Cluster string               `json:"cluster"`
	Epoch   int64                `json:"epoch"`
	Leader  *replication.Member  `json:"leader"` // null: there is none
	InSync  []replication.Member `json:"inSync"`
}

func (a *app) cluster() *cobra.Command {
	var f groupFlags
	cmd := &cobra.Command{
		Use:   "cluster --lease raft://HOST:PORT,...",
		Short: "Show the leader and the in-sync set of a cluster",
		Long: `cluster shows the state of a cluster whose leader is elected by voters or with etcd: the
leader, its epoch, and the in-sync set. Only nodes of this set can become the leader, because
they have all acknowledged messages. Voters demand the secret and the TLS of the brokers.

With --in-sync N the set keeps at least N+1 nodes, so it can list nodes that are down.
warmlog status at the leader shows those that keep up now.`,
		Example: `  warmlog cluster --lease raft://a:10913,b:10913,c:10913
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

func (a *app) runCluster(ctx context.Context, f *groupFlags) error {
	name := f.cluster
	user, err := f.user()
	if err != nil {
		return err
	}
	lease, err := f.lease.open(user)
	if err != nil {
		return err
	}
	defer lease.Close()
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	c, err := lease.Watch(ctx, 0)
	if err != nil {
		return err
	}
	if len(c.InSync) == 0 {
		return fmt.Errorf("cluster %s has never had a leader", name)
	}
	if a.json {
		return writeJSON(a.out, clusterJSON{name, c.Epoch, c.Leader, c.InSync})
	}
	leader := "none"
	if c.Leader != nil {
		leader = printable(c.Leader.Name) + " at " + printable(c.Leader.Address)
	}
	printf(a.out, "cluster  %s\nleader   %s\nepoch    %d\n\n", printable(name), leader, c.Epoch)
	w := tabwriter.NewWriter(a.out, 0, 8, 2, ' ', 0)
	printf(w, "in sync\taddress\tstore\n")
	for _, m := range c.InSync {
		printf(w, "%s\t%s\t%s\n", printable(m.Name), printable(m.Address), printable(m.ID))
	}
	return w.Flush()
}
