// Package etcdlease elects the leader of a replicated store with etcd 3.4 or later. [Lease] implements
// [replication.Lease].
//
// # Keys
//
// A cluster has two keys. Show them with: etcdctl get --prefix /warmlog/CLUSTER/
//
//	/warmlog/CLUSTER/leader  {"id":"5d1f…","name":"a","address":"10.0.0.1:10912"}
//	/warmlog/CLUSTER/state   {"epoch":7,"inSync":[{"id":"5d1f…","name":"a","address":"10.0.0.1:10912"},…]}
//
// The leader key is attached to an etcd lease, and disappears when the lease expires. The state key stays. Its epoch is
// that of the last leader. All changes are transactions. A candidate writes both keys if neither has changed since it
// read them. A leader changes the state only while the leader key has its lease.
//
// # Time
//
// A term ends on the leader before it ends in etcd. The leader counts from the time before its request, by its monotonic
// clock, and subtracts a twentieth for clocks that differ in speed. A process that was paused finds its term over.
//
// Time alone cannot rule out two leaders. The clock of a virtual machine may stand still while a snapshot is taken, and
// a slow member of etcd may revoke a lease that was renewed (https://github.com/etcd-io/etcd/issues/15247). So a message
// is acknowledged only when a majority of the in-sync set has it, and a new leader first makes half of that set refuse
// the records of earlier epochs.
//
// # Fail-over
//
// etcd ends a lease only when it expires or is revoked, and looks for expired ones twice a second. So a leader that is
// killed costs as much as one that hangs or vanishes: the rest of its TTL, and up to half a second more. That is 1.5 to
// 2.5 s with the default TTL of 2 s, which is the shortest that etcd grants with its default election timeout. A leader
// that is stopped revokes its lease, and costs only that request and those of its successor.
//
// A leader renews its term after a quarter of the TTL, so the default outlasts a stall of etcd for a second.
//
// # Faulty members of etcd
//
// A request goes to the member that answered last, and after 50 ms without an answer to the next one, too. Watches run
// at all members. So a member that is dead, hangs or is cut off from the others delays a request by 50 ms at most. If
// it was etcd's leader, requests wait for etcd's election, by default for 1 to 2 s. The new leader of etcd extends all
// leases, so that causes no fail-over. If the election takes more than seven tenths of the TTL, the master depends on
// the promises of its slaves meanwhile. All this needs the address of each member, and not that of a load balancer.
//
// A member that comes back as a cluster of its own is ignored, and [Lease.Fault] names it. The right cluster is the one
// that most endpoints belong to, or did when they last answered.
//
// # Lost data of etcd
//
// An etcd with an empty disk looks like a new cluster: no node leads until an operator names the first leader (with
// [replication.Node.Promote]). "warmlog cluster --help" has the steps, also for an etcd that was restored from a
// snapshot. Where they force a promotion, a program calls Promote with force.
package etcdlease
