package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/node/groupstate"
)

// useMaster is [brokerFlags.use] for a command that changes the whole group. It follows from a slave to its master.
//
// A command must not follow if it has a meaning of its own at a slave. status, lags and the lists show the addressed
// broker, promote and in-sync change it, and a slave without a master can still lock a user out.
func (a *app) useMaster(cmd *cobra.Command, f *brokerFlags, run func(*client) error) error {
	return f.use(cmd, func(c *client) error {
		if !c.isAtSlave() {
			return run(c)
		}
		master, err := a.follow(cmd.Context(), c)
		if err != nil {
			return err
		}
		defer master.close()
		return run(master)
	})
}

// follow returns a client of the master of a slave, with the same user and the same check of the certificate.
func (a *app) follow(ctx context.Context, slave *client) (*client, error) {
	s, err := slave.stateWithMaster()
	switch {
	case errors.Is(err, errNoAnswer):
		return nil, err
	case err != nil || s.Master == nil: // RocketMQ does not name its master
		return nil, slave.referToMaster()
	case s.Master.Address == "" && s.Master.Connected:
		return nil, fmt.Errorf("the broker at %s is a slave, and has not learned the address of its master: "+
			"run the command at its master", slave.address)
	case s.Master.Address == "":
		return nil, fmt.Errorf("the broker at %s is a slave, and cannot name its master (%s): "+
			"run the command at its master, or again when it has one", slave.address, s.State)
	}
	master, err := slave.connectMaster(ctx, s)
	if err != nil {
		return nil, fmt.Errorf("the broker at %s is a slave: run the command at its master, %s; it cannot follow: %w",
			slave.address, s.Master.Address, err)
	}
	a.note("the broker at " + slave.address + " is a slave: the command runs at its master, " + master.address)
	return master, nil
}

// stateWithMaster is state for a slave. One that has just connected gets a moment to learn the address of its master.
func (c *client) stateWithMaster() (*groupstate.State, error) {
	for deadline := time.Now().Add(time.Second); ; {
		s, err := c.state()
		isLearning := err == nil && s.Master != nil && s.Master.Connected && s.Master.Address == ""
		if !isLearning || time.Now().After(deadline) || !wake.Pause(c.alive, settleInterval) {
			return s, err
		}
	}
}

// connectMaster connects to the master that a slave names. From this machine its address can lead to another broker, as
// behind NAT, and a deletion there would hit the wrong group. So that broker must name the slave in turn.
func (c *client) connectMaster(ctx context.Context, slave *groupstate.State) (*client, error) {
	if isThisMachine(slave.Master.Address) && !isThisMachine(c.conn.RemoteAddr().String()) {
		return nil, errors.New("that address is valid only on the master's own machine")
	}
	flags := *c.brokerFlags
	flags.address = slave.Master.Address
	master, err := flags.dial(ctx, c.options)
	if err != nil {
		return nil, err
	}
	s, err := master.parseHAStatus(master.greeting)
	if err == nil && !isMasterOf(s.Own, slave) {
		err = errors.New("the broker that answers there is not the master of this slave")
	}
	if err != nil {
		master.close()
		return nil, err
	}
	return master, nil
}

// isThisMachine reports whether an address leads each machine to itself.
func isThisMachine(address string) bool {
	host, _, _ := net.SplitHostPort(address) // a malformed address leads to no other machine either
	ip := net.ParseIP(host)
	return host == "" || host == "localhost" || ip.IsLoopback() || ip.IsUnspecified()
}

// isMasterOf reports whether two brokers agree that the first is the master of the second.
func isMasterOf(master, slave *groupstate.State) bool {
	isSlave := func(p groupstate.Peer) bool { return p.Node == slave.Node && p.Connected }
	return master != nil && master.Role == groupstate.Master && master.Node == slave.Master.Node &&
		master.Cluster == slave.Cluster && master.Broker == slave.Broker && slices.ContainsFunc(master.Slaves, isSlave)
}
