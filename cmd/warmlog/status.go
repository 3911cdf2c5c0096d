package main

import (
	"cmp"
	"fmt"
	"text/tabwriter"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/internal/node/groupstate"
)

func (a *app) status() *cobra.Command {
	var f targetFlags
	cmd := &cobra.Command{
		Use:   "status (--broker | --node) HOST:PORT",
		Short: "Show the state of a running broker or node, and of its group",
		Long: `status shows the role and the epoch of a broker or node, whether it accepts messages, the number
of slaves that must have a message, and its faults and conditions. A master lists its slaves,
and the bytes that each lacks. A slave shows its master. Without a connection, that figure is
unknown, and absent in JSON. An archive has its size and lag. docs/reference/conditions.md
explains each fault and condition.

The exit code is 0 if it answers, whatever its state. The connection to a broker always uses
TLS. With access control the user needs Get on the cluster.`,
		Example: `  warmlog status --broker 127.0.0.1:10911
  warmlog status --broker broker-a.example.com:10911 --admin-file /etc/warmlog/admin --tls-ca ca.pem --json
  warmlog status --node 10.0.0.1:7000 --secret-file secret`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.useTarget(cmd, &f, func(c target) error {
				s, err := c.state()
				if err != nil {
					return err
				}
				return a.printState(s)
			})
		},
	}
	f.require(cmd)
	return cmd
}

func (a *app) printState(s *groupstate.State) error {
	if a.json {
		return writeJSON(a.out, s)
	}
	line := func(name, text string) { printf(a.out, "%-10s %s\n", name, escaped(text)) }
	if s.Broker != "" {
		line("broker", s.Cluster+"/"+s.Broker)
	} else {
		line("cluster", s.Cluster)
	}
	if s.Node != "" {
		line("node", s.Node)
	}
	line("role", string(s.Role))
	line("epoch", fmt.Sprint(s.Epoch))
	line("state", s.State)
	line("log end", fmt.Sprint(s.LogEnd))
	needed := plural(s.Acks, "slave", "slaves") + " must have a message"
	if s.RestoreAcks > 0 {
		needed += fmt.Sprintf("; %d again once so many are in sync", s.RestoreAcks)
	}
	line("in-sync", needed)
	if s.Loss != "" {
		line("loss", s.Loss)
	}
	for _, name := range s.Sources {
		line("source", name)
	}
	if r := s.Archive; r != nil {
		line("archive", fmt.Sprintf("%s: %s in %s; lag %s, %.0f s", cmp.Or(r.Bucket, "without --archive"),
			size(r.Bytes), plural(int(r.Objects), "object", "objects"), size(r.LagBytes), r.LagSeconds))
	}
	for _, p := range s.Faults {
		line("fault", p.Text)
	}
	for _, p := range s.Conditions {
		line("condition", p.Text)
	}
	if s.Master != nil {
		return a.printPeers(groupstate.Master, []groupstate.Peer{*s.Master})
	}
	return a.printPeers(groupstate.Slave, s.Slaves)
}

func (a *app) printPeers(role groupstate.Role, peers []groupstate.Peer) error {
	if len(peers) == 0 {
		return nil
	}
	w := tabwriter.NewWriter(a.out, 0, 8, 2, ' ', 0)
	printf(w, "\n%s\taddress\tlink\tslave lacks\n", role)
	for _, p := range peers {
		behind := "unknown"
		if p.Behind != nil {
			behind = size(*p.Behind)
		}
		printf(w, "%s\t%s\t%s\t%s\n",
			printable(cmp.Or(p.Node, p.HAAddress, "-")), printable(cmp.Or(p.Address, "-")), linkOf(p), behind)
	}
	return w.Flush()
}

func linkOf(p groupstate.Peer) string {
	switch {
	case !p.Connected:
		return "disconnected"
	case p.InSync == nil:
		return "connected"
	case *p.InSync:
		return "in sync"
	}
	return "not in sync"
}
