// Package replication copies the log of a master, which accepts messages, to slaves. Consumers can read from all of them.
// The logs are equal byte for byte.
//
// Open a store with the role Slave, and pass it to [Start]. There are two modes:
//
//   - Static: the options decide which node is the master, and no other node becomes the master by itself. A starting
//     master first copies the messages that it lacks from Options.Replicas. [Node.Promote] makes a slave the master.
//   - Lease: with Options.Lease, the nodes elect a leader. Package raftlease needs no server for that, and package
//     etcdlease uses etcd. The lease also stores the in-sync set: the nodes that keep up. Only one of them can become
//     the leader. A former leader may not know of that yet, but it can confirm no further message.
//
// Package cluster sets up the second mode with one call, and with one port for the log and the voter.
//
// Each change of the master begins an epoch of the log: see [Node.Epoch].
//
// # Guarantees
//
// An append returns when the message is in the log of the master and
//
//   - in static mode, of as many slaves as Options.Acks says; by default one if the master has Options.Replicas,
//   - in lease mode, of more than half of the in-sync set, and of at least Options.Acks slaves; by default one in a
//     group of three or four, and two in a larger one.
//
// If the master or a slave has the durability Flushed, that slave has a message only once it has synced it. So a power
// cut of all nodes loses none.
//
// A message that has waited for a slave is confirmed, and consumers do not see it before. A node leads only if it has
// shown that it has all confirmed messages, and no node removes one, unless an operator forces it.
//
// A master can be replaced without knowing it. So Sync and a refused ExpectedEnd ask the slaves, and fail like an
// append if too few answer.
//
// A weaker guarantee is among the faults of [Status]: a number of slaves that stays below the options although enough
// are in sync, and acknowledged messages that a node has moved to quarantine. The node writes a note of such a loss
// before it truncates its log, so that a crash cannot hide the loss.
//
// A client of the port can pose as a slave, replace the master, or make the calls that package node forwards. So a node
// that other machines can reach starts only with credentials, or on a network declared as trusted: see [Security].
//
// A RocketMQ broker can be the slave or, with Options.Protocol, the master. Its protocol has no epochs and no proofs,
// and its slaves never count for an append.
//
// docs/replication.md describes the operation of a group, docs/backup.md#restore restored stores, and
// docs/broker/rocketmq.md#mixed-pairs pairs with RocketMQ. examples/replicated is a program that uses this package
// without package node.
//
// # Which node may lead
//
// At each start of a master, promotion and election, the node asks the other nodes about their logs, and copies what it
// lacks. It asks those in Options.Replicas, and the slaves that a master has seen within an hour, unless they were
// removed. If all of them answer, it has all messages that still exist, and leads.
//
// If some are silent, the node must be sure that those are not the only ones with a confirmed message. An answer helps
// only if it comes from a node that can vouch for its log, which means that the log cannot have lost its end:
//
//   - A node vouches at once if it has kept running, or if it was closed and its file system has stayed mounted.
//   - A node probably has its whole log if it was closed but cannot show that its file system has stayed mounted, if
//     it was killed and can show that, or if it has the durability Flushed. It vouches after the others have had 1.5
//     times Options.DeadAfter to answer, or when an operator asks for a promotion.
//   - A node does not vouch after a power cut with Written, after a failed sync, with new or copied files, or with a
//     log that has become shorter, as when Open ends it at a corrupt record. It must first catch up with a master.
//
// How many answers are enough depends on the mode:
//
//   - With a lease, at least half of the in-sync set or its last leader must vouch, or all members must answer.
//   - If that set is inherited (see [Cluster]), all nodes must also answer that any answering node remembers.
//   - In static mode with Options.Acks N, at most N nodes may be silent or unable to vouch. The last master needs no
//     answer when it restarts, if it vouches itself.
//   - A promotion also needs a former master that vouches, unless that has waited for slaves until its end. Only a
//     slave that has caught up since its own start can tell that.
//
// A static master that starts with an empty, incomplete or restored log waits for all of Options.Replicas. The first
// leader of a lease waits for all nodes that it knows: see Options.Init. The exact rule is in internal/core/proof.go.
//
// An election can thus succeed although no log is certain to have all acknowledged messages. The new master then logs
// an error, and sets [Status].Loss. That happens if too few members of the in-sync set can vouch. With an inherited
// set, it happens if more than Options.Acks of the known nodes cannot vouch, or one has a new disk. Unlike force, such
// an election lets no node give up a confirmed message. Copied stores report no loss if one of them had the last term
// of the lease, and was closed before it was copied.
//
// A slave with a new disk or a backup has forgotten whether its master was replaced. So a static master with
// Options.Acks admits it only while that many other slaves follow, or all other nodes answer. If those are lost for
// good, force [Node.Promote] at the master. A pair needs no force if the address of a new slave has replaced the only
// one in Options.Replicas. The master then admits that slave, and logs a warning.
//
// A killed node may have acknowledged records that were only in the page cache, which keeps them while the file system
// stays mounted. Only on Linux can the node find evidence that the file system was not mounted again. For tmpfs, and
// from Linux 4.14 on for ext4, XFS, btrfs and F2FS if /sys is mounted, that evidence also holds in a new container. For
// other file systems, such as overlayfs, ZFS and NFS, it needs Linux 6.8, and does not outlast the container.
//
// # Other groups
//
// With the voters of package raftlease, a node refuses the nodes that use another group of voters, even if their secret
// and Options.Cluster are the same. So a group that still calls a reused address can neither fence the node there, nor
// copy its log, nor forward calls to it. Both ends report the refusal as a fault. Static groups, and those with etcd,
// need different secrets or names for that.
//
// # Copies
//
// A copy of a store must not disturb its original group, whose secret it usually has. So it drops the addresses that it
// has inherited, and keeps the names of the nodes, which still count for each proof. It dials only the addresses in its
// options, the nodes that have dialled it or that its master lists, and the addresses that were registered at its lease
// since. A status shows a dropped address as "<address of NAME>".
//
// So the nodes of a static group find each other after a move only by Options.Replicas and Options.Master. Those of an
// elected group connect to the holder of the lease. With etcd, a copy follows a running master after the next renewal
// of its term, because a restored etcd still names the master of the original group. A node with an empty directory is
// no copy, and follows that master at once.
//
// A node cannot recognize the clone of a whole volume: see docs/backup.md#restore.
//
// # A former master
//
// A former master can return with records from the end of its epoch that the new master never got. It moves them to
// warmlog/quarantine, and follows. If some were acknowledged, it has the fault "messages-lost" until the operator has
// taken the files away, also across restarts. If the master has waited for slaves, only the messages that the node
// knows as confirmed count for that fault. Otherwise all do, also those of a restored backup. Records of offsets, trims
// and settings never count. There are three special cases:
//
//   - If the records are confirmed, the node keeps them and does not follow, and both nodes report the conflict. A
//     forced [Node.Promote] at the master gives them up.
//   - If one of them is the deletion of a topic or queue, the deleted messages return, with their offsets and waiting
//     work. The node may have to read its whole log to rebuild those queues, and confirms no message until then.
//   - If retention or a trim has deleted the last record that both logs have in common, the node moves its whole log to
//     quarantine, and copies the master's. It cannot take back a change of settings whose record was deleted, too.
//
// If the former master has deleted timers or the state of work queues whose copies were among those records, the
// scheduler of the new master appends them again.
//
// The reverse case is a promoted master that returns with an empty directory or a backup, and with the options of a
// slave. The other nodes tell it that it is the master. It waits for all of them, copies their log, and leads.
//
// # Nodes with different limits
//
// Each node deletes segments by its own limits, so a slave can keep older messages than its master: see
// docs/history.md#history-on-a-slave. Three rules keep that history safe, and avoid needless copies.
//
// Retention usually deletes a segment at once when all its messages were trimmed. A slave that is away and lacks the
// segment would then have to start over. So all nodes keep it for an hour after the last connection of that slave,
// and without a time limit if the slave is a source of older messages (docs/history.md#sources). After a restart or a
// promotion the hour begins anew for the slaves that have Options.Listen. The limits of size, age and disk still delete
// such a segment, and so does a node that is short of disk space. MaxBytes waits only for the connected slaves of an
// elected master, which may lag. MaxBytes, DeleteAbove and a lack of space do not wait for a failing save of offsets or
// topics either. See retention.go.
//
// A slave whose log ends below the master's oldest segment starts over. It deletes the segments that its own limits
// would have deleted if it had stayed connected. It also deletes those that the archive has, unless it is a source.
// It moves the others to quarantine, and in doubt keeps a segment. So the fault history-quarantined can also name
// messages that were trimmed while the slave was away, if the master has deleted the records of those trims, and has
// restarted since. See startover.go.
//
// A node with an empty log copies only the segments that its own MaxBytes, ages and DeleteAbove would keep. It gets
// the offsets of groups, the settings and the numbering of the queues beside the log. Whatever its limits are, it
// also copies these parts, because it may become the master:
//
//   - the log from the oldest waiting timer, taken job or open transaction on
//   - the window of deduplication, and the part that the archive lacks
//   - with KeepUnread, the unread messages. If the other node lacks KeepUnread, it may not know all groups, and only
//     the ages shorten the copy.
//   - the records of commits and settings, if the other node only copies the log and so has no tables of them
//
// # Limits
//
// In the following cases a node can lead although it lacks confirmed messages, which the others may then move to
// quarantine. If you know of one of the first three, follow docs/backup.md#restore before you start the node.
//
//   - Its volume or virtual machine was rolled back to a snapshot of a closed or Flushed store.
//   - A copy that was made since its last start was written over its files.
//   - After a kill, its disk has lost writes while it stayed mounted, and the kernel has dropped them from memory.
//   - It runs on a clone of the volume of a master that was alone in its in-sync set, while that master is down.
//   - In static mode, only the nodes remember a promotion, or a number of slaves that was raised above 0. A slave whose
//     files were replaced by an older copy can have forgotten both. It can then acknowledge messages for a former
//     master that is cut off from the new one. So can a slave with a new disk or a backup, but only if that master
//     admits it while it waits for no slave, or within Options.DeadAfter of its last contact with the other nodes.
//     The same holds for the new slave of a pair, if the node whose address it has replaced was promoted.
//   - A slave that runs, but is cut off from its static master, does not learn that the number of slaves was lowered. A
//     promotion there needs no force, and loses the messages that were acknowledged with the lower number.
//   - A promotion cannot ask a slave without Options.Listen, or one that it has never heard of. So list all nodes in
//     Options.Replicas.
//
// An elected master with a failed disk gives up its lease at once. If it cannot serve for another reason, it hands over
// only to a node that can, because only a master can free a full disk. A full slave cannot free its only segment while
// the master has a live message in it.
//
// An elected master gives up its lease if too few slaves reach it, and the group could continue under one of them. It
// can only count the slaves that it knows how to ask. If it keeps the lease although it accepts nothing, stop it.
//
// # The files of this package
//
// Package core decides who leads and what a follower may remove, and driver.go executes its actions. The rest is I/O:
//
//	stream.go, flight.go, waiters.go   which records share a frame to a slave, and the appends that wait for it
//	committer.go                       the sync of a Flushed master, for all appends that wait
//	question.go                        how a master finds out that it was not replaced
//	authentication.go, secret.go       the proof of the secret, with internal/node/secret
//	encryption.go                      how a secret begins TLS
//	evidence.go                        what the machine shows about the log: its files, its mount, failed syncs
//	acks.go, removal.go                changes of the number of slaves; the removal of a node
//	members.go, member_voters.go       the members of a group of peers, each of which is a node with a voter
//	compare.go, corrupt.go, donor.go   the repair of corrupt records from another node
//	supply.go, ticket.go               the connection on which a master fetches records from a slave
//	calls.go                           the connections for forwarded calls, and for the tool
//	backup.go, full.go                 slaves with an old backup, or with a full disk
//	startover.go, retention.go         what an empty node copies; which segments stay for absent slaves
//	exchange.go, outdated.go           documents, and whether this node has those of its master
//	faults.go, losses.go               the states that are faults if they last; the notes of lost messages
//	strangers.go                       the callers that are of another group
//	tombstones.go                      deletions without a record
//	version.go                         the version of the protocol; nodes that are too old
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
