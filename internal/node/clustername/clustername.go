// Package clustername has the two names that a cluster can have by default. Voters have stored them, so neither can
// change.
package clustername

const (
	// Broker is that of brokers without --cluster and --broker-name.
	Broker = "DefaultCluster/broker-a"
	// Embedded is that of programs without Options.Cluster.
	Embedded = "default"
)
