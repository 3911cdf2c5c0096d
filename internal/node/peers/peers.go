// Package peers makes a node the member of a group of equals, from its own address and the list of all. It opens the
// shared port and the voter, and fills in the options of replication. Package cluster and "warmlog serve" both use it.
package peers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/node/exposure"
	"github.com/warmlog/warmlog/internal/node/port"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/raftlease"
)

// List is the addresses of a group, with that of this node.
type List struct {
	Self string
	All  []string
}

// Parse checks the addresses as people write them, with spaces and empty entries. No peers mean a node alone, and so
// does the one empty entry that strings.Split makes of an omitted flag. Errors call the two by their names, such as
// those of options or flags.
func Parse(self string, all []string, selfName, allName string) (List, error) {
	l := List{Self: strings.TrimSpace(self)}
	if !isAddress(l.Self) {
		const format = "%s is %.100q, must be the HOST:PORT on which the other nodes reach this one"
		return l, fmt.Errorf(format, selfName, self)
	}
	for _, address := range all {
		switch address = strings.TrimSpace(address); {
		case address == "":
		case !isAddress(address):
			return l, fmt.Errorf("%s has %.100q, which is not one HOST:PORT", allName, address)
		case slices.Contains(l.All, address):
			return l, fmt.Errorf("%s has %s twice", allName, address)
		case isLoopback(l.Self) && !isLoopback(address):
			return l, fmt.Errorf("%s is %s, which the peer %s cannot reach", selfName, l.Self, address)
		default:
			l.All = append(l.All, address)
		}
	}
	if len(l.All) == 0 && len(all) > 1 { // as from "$A,$B,$C" without these variables
		return l, NoAddress(allName)
	}
	if len(l.All) == 0 {
		l.All = []string{l.Self}
	}
	if !slices.Contains(l.All, l.Self) {
		return l, fmt.Errorf("%s must list all nodes, but lacks %s exactly as in %s", allName, l.Self, selfName)
	}
	return l, nil
}

// NoAddress returns the error for a list that is given, but empty. Each node would otherwise lead a log of its own.
func NoAddress(allName string) error {
	return fmt.Errorf("%s has no address: list all nodes, or omit it for a node that is alone", allName)
}

func isAddress(address string) bool {
	host, portText, err := net.SplitHostPort(address)
	number, portErr := strconv.ParseUint(portText, 10, 16)
	ip, _ := netip.ParseAddr(host)
	return err == nil && portErr == nil && number > 0 && host != "" && !ip.IsUnspecified() &&
		!strings.ContainsAny(host, " ,/")
}

func isLoopback(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	ip, _ := netip.ParseAddr(host)
	return host == "localhost" || ip.IsLoopback()
}

// Listen returns the default address of the port. A name may not resolve yet when its machine starts, or may resolve to
// a loopback address there, so the port of a node with a name is open on all interfaces.
func (l List) Listen() string {
	host, number, _ := net.SplitHostPort(l.Self)
	if _, err := netip.ParseAddr(host); err != nil && !isLoopback(l.Self) {
		return ":" + number
	}
	return l.Self
}

// Member has the port and the voter of a node. It is the lease of that node, whose method Peers tells package
// replication that node and voter are one member.
type Member struct {
	*raftlease.Lease

	peers   []string
	port    *port.Port
	stop    context.CancelFunc
	running sync.WaitGroup
	close   func() error
}

// Open opens the port and the voter of the store in a directory, and adds them to the options. These must have their
// final Security, Cluster and Network. ttl is that of the lease, or 0. Close the node before the member.
func Open(dir string, list List, o *replication.Options, ttl time.Duration, logger *slog.Logger) (*Member, error) {
	o.Listen, o.Address, o.NoRocketMQ = cmp.Or(o.Listen, list.Listen()), list.Self, true
	err := exposure.CheckPeers(exposure.Replication, exposure.Planned(o.Listen), o.Secret, o.TLS, o.TrustedNetwork)
	if err != nil {
		return nil, err
	}
	m := &Member{peers: slices.Sorted(slices.Values(list.All))}
	if m.port, err = port.Listen(o.Network, o.Listen, o.TLS); err != nil {
		return nil, err
	}
	m.Lease, err = raftlease.Open(raftlease.Options{
		Voters: list.All, Listen: o.Listen, Dir: filepath.Join(dir, "voter"), Cluster: o.Cluster, TTL: ttl,
		Security: o.Security, Logger: logger, Network: m.port.Voter,
	})
	if err != nil {
		return nil, errors.Join(err, m.port.Close())
	}
	o.Lease, o.Network, o.Init, o.Replicas = m, m.port.Node, true, list.All
	ctx, stop := context.WithCancel(context.Background())
	m.stop, m.close = stop, sync.OnceValue(m.shutDown)
	m.running.Go(func() { m.admitVoters(ctx, list) })
	return m, nil
}

// Peers returns the addresses of all nodes, in ascending order.
func (m *Member) Peers() []string { return m.peers }

// admitVoters gives a vote to each listed node that runs without one, until ctx ends. So a longer list grows the group.
// Only a member does that, or a node with a wrong list could add itself. A node that was removed has left its voter
// behind like an arbiter, so that gets no vote.
func (m *Member) admitVoters(ctx context.Context, list List) {
	for wake.Pause(ctx, time.Second) {
		voters := m.KnownVoters()
		isMember := slices.ContainsFunc(voters, func(v replication.Voter) bool {
			return v.Address == list.Self && v.Answers && v.Votes
		})
		for _, v := range voters {
			if isMember && v.Answers && !v.Votes && !v.Arbiter && slices.Contains(list.All, v.Address) {
				_ = m.AddVoter(ctx, v.Address) // the next round tries again, and the lease reports a fault
			}
		}
	}
}

// Close closes the voter and the port. A second Close does nothing and returns the same error.
func (m *Member) Close() error { return m.close() }

func (m *Member) shutDown() error {
	m.stop()
	m.running.Wait()
	return errors.Join(m.Lease.Close(), m.port.Close())
}
