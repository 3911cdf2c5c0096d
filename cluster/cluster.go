// Package cluster opens one node of a group of equal processes, with one call. The nodes keep the same log, elect their
// master themselves, and each of them takes appends and runs jobs.
//
//	n, err := cluster.Open(ctx, "data", cluster.Options{
//		Self: "10.0.0.1:7000", Peers: []string{"10.0.0.1:7000", "10.0.0.2:7000", "10.0.0.3:7000"}, Secret: secret,
//	})
//	...
//	_, err = n.Append(ctx, &message.Message{Topic: "mails", Body: body})
//	...
//	err = n.Work(ctx, node.WorkOptions{Topic: "mails", Group: "senders"}, send)
//
// Three nodes outlast the loss of one, and five that of two. An append returns once a majority has synced it. A call
// waits through a fail-over, and takes effect exactly once: see node.Options.Forward.
//
// # The first start
//
// A new group begins when all of its peers run. The same holds if the voters have lost their state, as after a restore
// from backups. The first master then copies the best log of all, so one intact volume is enough.
//
// If no node has its volume, the group cannot tell that from a first start, and begins empty. A volume that returns
// afterwards is refused and left as it is, and its node reports the fault "refused". To go back to that volume, stop
// all nodes, move away the directories of the others and the folder "voter" of that volume, and start them again.
//
// A node with an empty directory joins only a group that answers at another address of its Peers, and ignores any
// other group that calls it. So a new group may take the address of another one's absent node, even with the same
// secret. The other group goes on without that node, and reports it as silent.
//
// # Changing the group
//
// To add nodes, start them with empty directories and the longer list, and restart the others with that list, one by
// one. A node that lists only itself grows in the same way.
//
// To take a node out, call Node.Remove with its address at any node, or run "warmlog remove-node". That also removes
// its voter. Then stop the node, and shorten the list of the others for their next start. A running node stays out
// until it is restarted. A stopped one can be removed, too, but only while a majority of the voters runs. So to make
// one node of a pair, remove the other one before you stop it.
//
// Once three or more nodes are in sync with the same list, their master itself removes each silent member that the list
// lacks, such as a node whose disk and address were both replaced. No node is ready until it has done that. A member
// that may have the only copy of old messages stays until Node.GiveUpSource gives it up.
//
// This is the only package besides replication/raftlease that links Raft. docs/tutorial.md shows it step by step.
package cluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/warmlog/warmlog/internal/node/owner"
	"github.com/warmlog/warmlog/internal/node/peers"
	"github.com/warmlog/warmlog/node"
)

// Options configure a node of a cluster.
type Options struct {
	// Self is the HOST:PORT on which the other nodes and the tool reach this one. It is the only port of the node. If
	// the host is a name, the port is open on all interfaces. Node.Replication.Listen chooses another address for it.
	Self string
	// Peers are the addresses of all nodes, including Self. Empty entries are ignored, but Open refuses a list of
	// several that has no address. Without a list, or with only "", the node is alone. A program that takes the list
	// from a flag should therefore refuse an empty value.
	Peers []string
	// Secret authenticates the nodes, which all need the same one, and encrypts their connections. It must have 16
	// bytes or more, and should be random. A node whose TLS verifies client certificates needs none. Neither does one
	// on the loopback interface, which on Linux then serves only the account of its process, and root.
	Secret []byte
	// TLS encrypts the connections with your own certificates: see replication.Security. nil: only Secret encrypts.
	TLS *tls.Config
	// Logger receives messages for the operator. By default nothing is logged.
	Logger *slog.Logger

	// Node has all further options, such as the limits of the store. Open sets Forward, and the addresses and the lease
	// of Replication. The default of ClientAddress is Self, and that of Store.Deduplication.Window is 2 minutes.
	Node node.Options
}

const (
	minSecret     = 16
	defaultWindow = 2 * time.Minute
)

// Open opens the node in a directory, which it creates if necessary. It does not wait for the other nodes, because each
// call does that. ctx limits only the opening. Closing the node also closes its voter and its port.
//
// A node of package node can go on as one of a cluster, also one that has had separate ports for its log and its voter.
// Keep its Name, and use the addresses of the voters as Self and Peers.
func Open(ctx context.Context, dir string, o Options) (*node.Node, error) {
	list, options, err := o.resolve()
	if err != nil {
		return nil, fmt.Errorf("open cluster: %w", err)
	}
	member, err := peers.Open(dir, list, &options.Replication, 0, options.Logger)
	if err != nil {
		return nil, fmt.Errorf("open cluster: %w", err)
	}
	owner.SetClose(&options, member.Close)
	n, err := node.Open(ctx, dir, options)
	if err != nil {
		return nil, errors.Join(err, member.Close())
	}
	return n, nil
}

// resolve checks the options, and returns those of the node without its port and lease.
func (o *Options) resolve() (peers.List, node.Options, error) {
	n, r := o.Node, &o.Node.Replication
	list, err := peers.Parse(o.Self, o.Peers, "Options.Self", "Options.Peers")
	if len(o.Secret) > 0 {
		n.Replication.Secret = o.Secret
	}
	switch size := len(n.Replication.Secret); {
	case err != nil:
	case size > 0 && size < minSecret:
		err = fmt.Errorf("Options.Secret has %d bytes, must have at least %d", size, minSecret)
	case r.Master != nil, r.Lease != nil, len(r.Replicas) > 0, r.Address != "" && r.Address != list.Self:
		err = errors.New("Options.Self and Peers replace the Master, Lease, Replicas and Address of Node.Replication")
	}
	n.Forward, n.ClientAddress, n.Logger = true, cmp.Or(n.ClientAddress, list.Self), cmp.Or(o.Logger, n.Logger)
	n.Replication.TLS = cmp.Or(o.TLS, r.TLS)
	n.Store.Deduplication.Window = cmp.Or(n.Store.Deduplication.Window, defaultWindow)
	return list, n, err
}
