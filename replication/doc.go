// Package replication copies the log of a master, which accepts messages, to slaves. Consumers can read from all of them.
// The logs are equal byte for byte.
//
// Open a store with the role Slave, and pass it to [Start]. There are two modes:
//
//   - Static: the options decide which node is the master, and no other node becomes the master by itself. A starting
//     master first copies the messages that it lacks from Options.Replicas. [Node.Promote] makes a slave the master.
//   - Lease: with Options.Lease, the nodes elect a leader. Package raftlease needs no server for that, and package
//     etcdlease uses etcd. The lease also stores the in-sync set: the nodes that have all acknowledged messages. Only
//     one of them can become the leader. A leader stops accepting messages before the next one begins.
//
// Each change of the master begins an [Epoch] of the log.
//
// # Guarantees
//
// An append returns when the message is in the log of the master and
//
//   - in static mode, of as many slaves as Options.Acks says; by default none,
//   - in lease mode, of the whole in-sync set, which must have at least Options.Acks slaves.
//
// A message that has waited for a slave is confirmed. A node leads only if it has shown that it has all confirmed
// messages, and no node removes one, unless an operator forces it. With Options.AckFlushed it is on the disks of the
// slaves, too, and survives a power cut. Consumers do not see a message before that.
//
// A weaker guarantee is among the faults of [Status]: a number of slaves that stays below the options although enough
// are in sync, and acknowledged messages that a node has moved to quarantine.
//
// Set Security.Secret, because otherwise every client that reaches the port can pose as a slave, or replace the master.
//
// A RocketMQ broker can be the slave or, with Options.Protocol, the master. Its protocol has no epochs and no proofs,
// and its slaves never count for an append.
//
// The manual describes starts, promotions and limits in docs/replication.md, restored stores in docs/monitoring.md,
// and pairs with RocketMQ in docs/broker/rocketmq.md.
//
// # Locks
//
// One goroutine, the driver, runs the state machine of package core, and alone changes the role and the saved state. It
// waits for the connections of a role to end, so these never wait for it without their context.
//
//	documents.receiving → documents.mu
//	master.showing → the locks of the store
//	master.showing → waiters.mu
package replication
