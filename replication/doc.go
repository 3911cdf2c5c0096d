// Package replication copies the log of a master, which accepts messages, to slaves. Consumers can read from all of them.
// The logs are equal byte for byte.
//
// Open a store with the role Slave, and pass it to [Start]. There are two modes.
//
// # Static mode
//
// The options decide which node is the master. No other node becomes the master by itself.
//
//   - A starting master first copies the messages that it lacks from Options.Replicas. It waits for them if its log is
//     empty, incomplete or a restored backup, or if the machine was restarted while the log was open. Options.AcceptLoss starts
//     it without them.
//   - [Node.Promote] makes a slave the master. It first stops the old master if that can be reached, and copies the last
//     messages. The old master becomes a slave, also if it returns later.
//
// # Lease mode
//
// With Options.Lease, the nodes elect a leader. Package etcdlease does it with etcd. The lease also stores the in-sync set:
// the nodes that have all acknowledged messages. Only one of them can become the leader. A leader stops accepting messages
// before another node can have the lease. A member that has just started first copies what it lacks from the members that
// it reaches. After a restart of its machine or an interrupted copy it waits for all of them.
//
// Remove the file warmlog/replication from a store that is restored from a volume snapshot. With that file the store counts
// as a member, and leads with its old log if it reaches no other one. Backups of Store.Snapshot do not have the file.
//
// # Epochs
//
// An [Epoch] is a part of the log. A new one begins when another node becomes the master, or when a master continues although
// it may have lost messages. A slave removes records only if they belong to an epoch that its master does not have. They are
// kept in the store's quarantine.
//
// # Guarantees
//
// An append returns when the message is in the log of the master and
//
//   - in static mode, of as many slaves as Options.Acks says; by default none,
//   - in lease mode, of the whole in-sync set, which must have at least Options.Acks slaves.
//
// So a message survives the loss of the master if the new master is one of these nodes. With Options.AckFlushed it
// is on the disks of the slaves, too, and survives a power cut. Consumers do not see a message before that.
//
// A slave counts after it has proved that it has the log before the offset where it continues. Set Security.Secret, because
// otherwise every client that reaches the port can pose as a slave, or replace the master.
//
// # RocketMQ
//
// A RocketMQ broker can be the slave or, with Options.Protocol, the master. Its protocol has no epochs and no proofs. Its
// slaves never count for an append. A new slave gets the log from the last segment on. If the logs differ, the connection is
// refused, and the status has the reason: remove the files of the slave to copy the log again.
//
// # Locks
//
//	Node.roleMu → Node.mu → stateFile.mu
//	documents.receiving → documents.mu, master.mu, stateFile.mu
package replication
