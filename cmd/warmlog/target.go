package main

import (
	"cmp"
	"errors"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/internal/node/groupstate"
	"github.com/warmlog/warmlog/internal/node/purge"
	"github.com/warmlog/warmlog/progress"
)

// target is a running broker or embedded node, for the commands that work at both: a *client or a *nodeClient.
type target interface {
	// kind returns "broker" or "node", for texts.
	kind() string
	// isAtSlave reports whether the target is known to be a slave, and lacksMaster whether it also follows none.
	isAtSlave() bool
	lacksMaster() bool

	state() (*groupstate.State, error)
	promote(force bool) error
	removeNode(name string) error
	// lags returns at least the lags that the flags select. It can return some beside an error.
	lags(f *lagsFlags) ([]progress.Lag, error)
	trim(request purge.Request) (*purge.Result, error)

	topicTarget
	resetTarget
}

// nodeFlag names a running embedded node, in place of brokerFlag.
const nodeFlag = "node"

// targetFlags say how to reach a broker or a node. The two share --tls-ca and --timeout.
type targetFlags struct {
	brokerFlags
	node              string
	secret, cert, key string // files
}

// register adds the flags of a command that also works on a directory.
func (f *targetFlags) register(cmd *cobra.Command) {
	f.brokerFlags.register(cmd)
	f.registerNode(cmd)
	cmd.MarkFlagsMutuallyExclusive(brokerFlag, nodeFlag)
}

// require is register for a command that needs a broker or a node.
func (f *targetFlags) require(cmd *cobra.Command) {
	f.register(cmd)
	cmd.MarkFlagsOneRequired(brokerFlag, nodeFlag)
}

// requireNode adds the flags of a command that works only at a node.
func (f *targetFlags) requireNode(cmd *cobra.Command) {
	f.registerConnection(cmd)
	f.registerNode(cmd)
	_ = cmd.MarkFlagRequired(nodeFlag)
}

func (f *targetFlags) registerNode(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.node, nodeFlag, "",
		"`address` of a node that a program embeds: its Self in package cluster, or its replication port")
	flags.StringVar(&f.secret, "secret-file", "", "file with the secret of --node")
	flags.StringVar(&f.cert, "tls-cert", "", "PEM file with a client certificate for --node; enables TLS")
	flags.StringVar(&f.key, "tls-key", "", "PEM file with the key of --tls-cert")
	cmd.MarkFlagsRequiredTogether("tls-cert", "tls-key")
}

// check parses the address, if there is one.
func (f *targetFlags) check(changed func(name string) bool) (err error) {
	switch {
	case !changed(nodeFlag) && cmp.Or(f.secret, f.cert) != "":
		return errors.New("--secret-file and --tls-cert require --node; a broker takes --admin-file")
	case !changed(nodeFlag):
		return f.brokerFlags.check(changed)
	case f.admin != "":
		return errors.New("--admin-file requires --broker; a node takes --secret-file")
	case f.timeout <= 0:
		return errors.New("--timeout must be positive")
	}
	f.node, err = parseAddress(nodeFlag, f.node)
	return err
}

// useTarget checks the flags, and calls run with the broker or the node that they name.
func (a *app) useTarget(cmd *cobra.Command, f *targetFlags, run func(target) error) error {
	if cmd.Flags().Changed(nodeFlag) {
		return f.useNode(cmd, func(c *nodeClient) error { return run(c) })
	}
	if err := f.check(cmd.Flags().Changed); err != nil {
		return misuse{err}
	}
	return f.use(cmd, func(c *client) error { return run(c) })
}

// useGroup is useTarget for a command that changes the whole group. The tool follows from a slave to its master, as
// useMaster describes. A node passes the requests on instead.
func (a *app) useGroup(cmd *cobra.Command, f *targetFlags, run func(target) error) error {
	if cmd.Flags().Changed(nodeFlag) {
		return f.useNode(cmd, func(c *nodeClient) error {
			c.standsForMaster = true
			return run(c)
		})
	}
	if err := f.check(cmd.Flags().Changed); err != nil {
		return misuse{err}
	}
	return a.useMaster(cmd, &f.brokerFlags, func(c *client) error { return run(c) })
}
