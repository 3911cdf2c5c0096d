// Package broker is a broker for RocketMQ's official clients. It adds RocketMQ's protocol to a node, which owns the
// store, replication, the progress of consumers and the routing of pulls. Package node is the same without a protocol.
//
//	client ─▶ remoting ─▶ requests.go ─▶ handle_send.go      AppendAsync of the store
//	                                     handle_pull.go      warmlog.Store.Get, Register; the node's router
//	                                     handle_pop.go       internal/pop: leases of package group
//	                                     handle_offsets.go   internal/node/offsets
//	                                     handle_clients.go   internal/clients
//	                                     …
//	other brokers ─▶ node: the log and the progress
//	                 internal/cluster: topics, groups, users and locks; the tables of RocketMQ's brokers
//
// requests.go has one row for each request, with its handler, mode and permissions. A handler decodes, calls the owners
// of the state in the directory internal, and encodes.
//
// A new request needs such a row, a handler in a handle_*.go, and an entry for its fields in internal/testing/fields.
// An administrative one also needs a row in audit.go, and one with a large answer the mode bulky. A new setting needs a
// row in internal/broker/config/table.go, and its option in reconfigure.go and cmd/warmlog/serve_flags.go.
//
// [Options].Wrap and Accept add request codes, permissions and rules for messages: see examples/custombroker.
//
// The manual describes the broker in docs/broker/README.md, and its differences from RocketMQ in
// docs/broker/rocketmq.md.
//
// Invariant: nothing of RocketMQ is passed over silently, because its users rely on it. Each key of broker.conf and
// each field of a request is honoured, refused, or listed in the manual. Waiting work in a store of RocketMQ is
// imported once, or the store is refused before a file changes: see takeover.go, which decides that by the options.
//
// # Fail-over
//
// A master and its slaves have the same broker name. The master registers at the name servers with the id 0, slaves
// with their own ids. Package replication decides which broker is the master. All of them exchange and merge their
// tables. RocketMQ's brokers do not, so their tables are transferred by requests.
//
// Members of a cluster with a lease, and former masters, forward sends to the master: see forwarding.go. A master that
// stops hands over first, and can go on forwarding until all clients have new routes: see [Broker.Drain].
// A broker whose master is a RocketMQ broker refuses sends instead. Each forwarded client takes up to two connections
// at the master, one for sends and one for pops. A pop that waits at a master which hands over ends without messages.
// If there is no master for 1.5 s, a send is refused and nothing is stored. Later ones are refused at once, so that the
// producer can try another master. A send that the master has not answered within 2.5 s gets SYSTEM_ERROR. Requests of
// mqadmin are not forwarded.
//
// While there is no master, consumers that pull continue at a slave, even those that lock their queues to keep the
// order. The offsets that they commit there reach the master when it returns.
//
// If a slave cannot serve a pull, or its read takes more than 5 s, it sends the consumer to the master instead of
// answering with an error. That needs the rule "able" of [Options].Rules, which is on by default. Answers of
// [Options].Wrap are not changed. A slave whose whole process hangs cannot answer at all, so its consumers stay until
// it leaves their route: see [Options].DeadAfter, and frozen.go in internal/cluster.
//
// A slave can be the only source of old messages: see docs/history.md#sources. If it is absent, a search, reset or trim
// by time that needs it waits for only 2 s and is then refused, because clients give up after 3 s. A consumer that
// returns such a message for a retry gets no answer for up to 40 s. RocketMQ's Go client would take any answer for a
// success, and drop the message.
//
// # Messages that wait
//
// Messages with a delay level wait in a topic of their own. Timer messages wait in the scheduler's journal, and not in
// RocketMQ's timer wheel. Package schedule delivers both exactly once.
//
// A popped message is a lease of package group. So is an open transaction that is being checked: see
// [TransactionOptions], and Complete in package group. Their state is converted from and to RocketMQ's.
//
// # Room for copies
//
// A retry, a dead letter, and a delivered or committed message are copies of the producer's message with further
// properties. A record holds 32,767 bytes of properties, of which the broker adds about 100 to each message. A message
// that leaves another 640 bytes free stays whole in all its copies. Refusing the copy of a fuller message would lose
// it, so the copy gives up these things until it fits (room.go):
//
//  1. properties that only inform, such as TRACE_ON and ORIGIN_MESSAGE_ID
//  2. the delay of a retry, if that is enough
//  3. the end of its largest property, which PROPERTIES_TRUNCATED then marks; headers count as one property, and are
//     lost whole
//
// The last step happens only if the topic's name is longer than about 50 bytes, or if a client or RocketMQ has filled
// the properties further. Pops need no copy for a retry.
//
// A message that leaves less than 1,536 bytes of a segment free becomes a dead letter at its first retry. If even that
// does not fit, the dead letter has only the place of the original, in the property DEAD_LETTER_OF. If the disk has no
// space for a retry, the consumer gets an error and keeps the message.
//
// # Untrusted clients
//
// A port that other machines can reach needs credentials, or [Options].TrustedNetwork: see ports.go.
// Without them, a port on the loopback interface serves only the account of the broker, and root, on Linux.
//
// Clients may send any request. Their use of resources is limited:
//
//	connections, memory of requests and unread answers    remoting.Options
//	topics, groups, progress, clients, locks, queues      Options.MaxTable; the share of a client: limits.go
//	concurrent searches, sizes of decoded bodies          handle.go, batch.go, internal/protocol
//
// A client that has used up its share of a table keeps its entries. Only the request that needs a new entry fails, even
// if it is a heartbeat or a pull. An administrator may fill the tables of topics, queues and groups completely.
// Without access control a client can reconnect for a new share, so the rule stops only accidents.
// mqadmin brokerStatus shows the use of each named limit as limit.NAME.
//
// These limits have no option. A request that exceeds one is refused:
//
//	header of a request                     256 KiB, and 128 fields
//	heartbeat, request for queue locks      1 MiB, and 100,000 elements
//	filter expression                       16 KiB
//	request of warmlog trim                 4 KiB
//	queues of a topic                       65,536
//	all users                               4 MiB, and 1,000 permissions for each
//	key-value pairs of a name service       4 MiB
//
// docs/reference/requests.md has the limits of pulls, pops and queries.
//
// With [Options].Users each request needs a signature (access.go) and the permissions in its row of requests.go. A
// request that has waited, such as a long poll, checks its user again, so that a change of the user applies at once.
//
// # Locks
//
// Only its type takes a lock. Locks are taken in this order, and at most one of each line:
//
//  1. longPolls.handling
//  2. Cluster.changingUsers
//  3. the topics of pop.Service, Coordinator.importing, Cluster.sending, Router.announcing
//  4. the groups of pop.Service
//  5. epochMu and saving of the node's offsets, Counters.mu, Tables.saving, the lock of the journal
//  6. Tables.mu
//  7. the lock of tables.Consumers, which calls the store for the ends of epochs
//  8. longPolls.mu, the registries of package clients, Service.mu, the other locks of the node's offsets and router
//  9. the locks of the store from its gate on, those of a connection, and replication's documents.mu
//
// Other packages call the broker with locks that come before these: a run of retention calls Offsets.Readers and
// the holder of transactions, replication calls Cluster.Receive with documents.receiving held, and the scheduler holds
// its lock while it reads and sets the progress of delay levels. With [Options].Wrap, the handlers that do not block
// and Options.Accept run with longPolls.handling held.
//
// # Files
//
// The tables are read and written only while the store is locked. Open loads them before recovery. Close saves them,
// and refuses further writes, before it closes the node.
//
// Source: the processors of RocketMQ 4.9 and 5.3, which are named at the handlers.
package broker
