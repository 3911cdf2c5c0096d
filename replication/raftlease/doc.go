// Package raftlease lets the nodes of a cluster elect their master themselves, without a server. [Lease] implements
// [replication.Lease].
//
// Each node runs a voter. An arbiter is a voter without a node, so a pair and a small third process are enough. The
// voters agree on the holder of the lease and on the in-sync set with Raft (github.com/hashicorp/raft), and work while
// a majority of them does. Messages never pass through them. The leader of the voters need not be the master.
//
// # Time
//
// Each renewal is an entry of Raft's log. The holder counts its term from the time before its request, and subtracts a
// twentieth for clocks that differ in speed. Each voter counts from the time at which the entry reached it, or from its
// own start. That is always later. So whichever voter leads, it ends a term only after the holder has given it up. A
// new leader of the voters continues its own count, and the death of that leader with the master adds no pause. All
// times are monotonic, and none is sent or stored.
//
// As with etcd, time alone cannot rule out two masters, because the clock of a virtual machine can stand still. The
// in-sync set keeps messages safe then.
//
// # Identity
//
// Raft is safe only if a voter remembers its votes and its log. So a voter has a random ID, which belongs to its state
// and not to its address. It takes a new ID, and starts empty, if
//
//   - its state is missing or corrupt,
//   - its files are copies, as after the restore of a backup, or
//   - another voter has seen it further than it is now, as after the rollback of a volume.
//
// The new ID has no vote. A majority of the others puts it in the place of the member whose address or ID it has had,
// once that member is silent. A rollback stays unnoticed only if the voters that it then meets have not seen it since.
//
// # Groups
//
// The first group is founded when all voters of Options.Voters answer, and none belongs to a group. After that the list
// only tells where to look for the others. [Lease.Recover] founds a later generation of the group. A voter of an
// earlier generation gives up its state as soon as it meets one of the later.
//
// # The parts
//
//	card.go      what a voter tells about itself
//	book.go      the addresses of voters, and the card that each has returned last
//	client.go    requests, which go to the leader of the voters or through another voter
//	voter.go     the state of this process: which ID it has, and in which group
//	session.go   Raft in one group; the expiry of terms
//	machine.go   the replicated state
//	members.go   how a voter gets its vote, also in place of a former member
//	founding.go  how a group begins
//	wire.go      the frames, and the proof of the secret
//
// To see them work together, follow a renewal. [Lease.Renew] asks the leader of the voters (book.ask), which appends
// an entry to Raft's log (session.submit). Each voter notes when the entry has arrived, and saves its whole state in
// place with one sync (layout.Mirrored). The leader ends the term a TTL after that arrival (session.expireTerms).
//
// # Locks
//
//	voter.switching → storage.writing → voter.mu
//
// session.changing and session.verifying are held during calls of Raft. The other locks are held without a further one.
package raftlease
