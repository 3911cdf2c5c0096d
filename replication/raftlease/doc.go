// Package raftlease lets the nodes of a cluster elect their master themselves, without a server. [Lease] implements
// [replication.Lease].
//
// Each node runs a voter. An arbiter is a voter without a node, so a pair and a small third process are enough. The
// voters agree on the holder of the lease and on the in-sync set with Raft (github.com/hashicorp/raft), and work while
// a majority of them does. Messages never pass through them. The voter of the master usually leads them.
//
// # Time
//
// Each renewal is an entry of Raft's log. The holder counts its term from the time before its request, and subtracts a
// twentieth for clocks that differ in speed. Each voter counts from the time at which the entry reached it, or from its
// own start. That is always later. So whichever voter leads, a term expires only after the holder has given it up. A
// new leader of the voters continues its own count, so the loss of that leader with the master adds little. All
// times are monotonic, and none is sent or stored. The timeouts of Raft are fractions of the longest TTL in use. Those
// that include syncs do not shrink below a TTL of 4 s, so a term outlasts a stall of all disks for a second: its
// renewal waits for the disk, but is in the log before the expiry, and makes that void.
//
// A term ends without that wait if the machine of its holder refuses the connections of two voters, as it does after
// the process was killed (witness.go). With the default TTL, a killed master thus costs an election of the voters and a
// few syncs, and one that hangs or vanishes costs up to 2 s. One that releases the lease costs only the requests of its
// successor.
//
// So time does not rule out two masters: a firewall can refuse connections, too, and the clock of a virtual machine can
// stand still. The in-sync set and fencing keep messages safe then.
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
// once that member is silent. A copy at another address gives that place back if its original returns. One that has
// found its original running gets no vote until [Lease.AddVoter]. A rollback stays unnoticed only if the voters that it
// then meets have not seen it since.
//
// The original of a copy may still run. So a copy dials only the voters of its list, the callers that it answers, and
// the members of the group that these have. It also drops the addresses in the in-sync set that it remembers.
//
// # Groups
//
// The first group is founded when all voters of Options.Voters answer, and none belongs to a group. After that the list
// only tells where to look for the others. If too few members have kept their state, but a voter answers for each of
// them, they found the next generation of the group by themselves. healing.go shows why that cannot lead to two
// masters. [Lease.Recover] founds it without the missing members. A voter of an earlier generation gives up its state
// as soon as it meets one of the later.
//
// Two groups never merge, even if they have the same secret and name, and an address passes from one to the other. A
// voter with an empty or copied directory joins only a group that answers at another address of its own list. It
// refuses the calls of any other group, which then counts its address as silent. A voter with a state ignores another
// group at the addresses of its list, unless that group has a member at this voter's address, too. The nodes follow
// their voters, and refuse the nodes of another group: see [Lease.Origin].
//
// A list that leads only to another group cannot be told from that of a voter which is to be added there. A process
// without a voter uses the group that has the most addresses of its list.
//
// # The parts
//
//	card.go        what a voter tells about itself
//	book.go        the addresses of voters, and the card that each has returned last
//	client.go      requests, which go to the leader of the voters or through another voter
//	voter.go       the state of this process: which ID it has, and in which group
//	session.go     Raft in one group; the expiry of terms
//	inbox.go       the requests of other voters, on their way to Raft
//	machine.go     the replicated state
//	leadership.go  which voter leads
//	witness.go     how the voters replace a process that has ended, without a timeout
//	members.go     how a voter gets its vote, also in place of a former member
//	past.go        what a voter remembers of a state that it has given up
//	founding.go    how a group begins
//	strangers.go   which voters are of another group
//	healing.go     when it begins again; recovery.go has the same by force
//	wire.go        the frames, and the proof of the secret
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
