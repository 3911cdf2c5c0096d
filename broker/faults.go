package broker

import "github.com/warmlog/warmlog/replication"

// Faults returns the lasting faults of the broker's group. The broker may still serve.
func (b *Broker) Faults() []replication.Fault { return b.replication.Status().Faults }
