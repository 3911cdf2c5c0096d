package main

import (
	"fmt"
	"hash/crc32"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/internal/broker/typed"
	"github.com/warmlog/warmlog/internal/broker/wiring"
	"github.com/warmlog/warmlog/internal/node/peers"
	"github.com/warmlog/warmlog/replication"
)

// peerFlags are the short form of a group of brokers that elect their master, as in package cluster.
type peerFlags struct {
	self string
	all  []string

	list *peers.List // set by checkPeers; nil without these flags
}

func (f *peerFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.self, "self", "",
		"`address` at which the other brokers of --peers reach this one; its log and its voter share that port")
	flags.Var(typed.Addresses(&f.all), "peers",
		"--self `addresses` of all brokers of this name, including this one; they elect their master")
}

// checkPeers parses --self and --peers, and sets the flags that they stand for.
func (f *serveFlags) checkPeers() error {
	p := &f.lease.peers
	if !f.given.Has("self") && !f.given.Has("peers") {
		return nil
	}
	for _, name := range []string{"lease", "voter", "init", "replica", "master-ha", "advertise-ha"} {
		if f.given.Has(name) {
			return fmt.Errorf("--self and --peers take the place of --%s: omit it", name)
		}
	}
	if f.given.Has("peers") && len(p.all) == 0 {
		return peers.NoAddress("--peers")
	}
	list, err := peers.Parse(p.self, p.all, "--self", "--peers")
	if err != nil {
		return err
	}
	if p.list = &list; !f.given.Has("ha") {
		f.HA = list.Listen()
	}
	if f.given.Has("broker-id") {
		return nil
	}
	f.ID = brokerIDOf(list.Self)
	for _, other := range list.All {
		if other != list.Self && brokerIDOf(other) == f.ID {
			return fmt.Errorf("%s and %s have the same default of --broker-id: set it", list.Self, other)
		}
	}
	return nil
}

// brokerIDOf returns the default id of the broker with an address. Its place in --peers would not do: the id names the
// node, and two running brokers would share one while a changed list is rolled out.
func brokerIDOf(address string) int64 {
	const ids = 999_999
	return 1 + int64(crc32.ChecksumIEEE([]byte(address))%ids)
}

// openPeers opens the port and the voter of a broker with --self, and adds them to its options.
func (f *leaseFlags) openPeers(o *broker.Options, u leaseUser) (openLease, error) {
	r := replication.Options{Cluster: u.cluster, Listen: o.HA, Security: u.security}
	member, err := peers.Open(u.dir, *f.peers.list, &r, f.givenTTL(), u.logger)
	if err != nil {
		return nil, err
	}
	o.HAAddress, o.Security, o.Init, o.Replicas = r.Address, r.Security, r.Init, r.Replicas
	wiring.SetNetwork(o, r.Network)
	return member, nil
}
