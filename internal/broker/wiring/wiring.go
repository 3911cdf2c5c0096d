// Package wiring lets the command serve give a broker the port that it shares with its voter.
package wiring

import "github.com/warmlog/warmlog/replication"

// Access is embedded in the options of a broker. It adds no exported name to them.
type Access struct{ network replication.Network }

func (a *Access) setNetwork(n replication.Network) { a.network = n }

// SetNetwork sets replication.Options.Network for the broker of a *broker.Options.
func SetNetwork(o interface{ setNetwork(replication.Network) }, n replication.Network) {
	o.setNetwork(n)
}

// NetworkOf returns that network, or nil for TCP.
func NetworkOf(a Access) replication.Network { return a.network }
