// Package broker is a broker for RocketMQ's official clients. It adds RocketMQ's protocol to a node, which owns the
// store, replication, the progress of consumers and the routing of pulls. Package node is the same without a protocol.
//
//	client ─▶ remoting ─▶ requests.go ─▶ handle_send.go      warmlog.Store.AppendAsync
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
// [Options].Wrap and Accept add request codes, permissions and rules for messages: see examples/custombroker.
//
// The manual in the directory docs describes the broker's behaviour: broker.md, replication.md, security.md, and
// rocketmq.md with its differences from RocketMQ.
//
// # Fail-over
//
// A master and its slaves have the same broker name. The master registers at the name servers with the id 0, slaves
// with their own ids. Package replication decides which broker is the master. All of them exchange and merge their
// tables. RocketMQ's brokers do not, so their tables are transferred by requests.
//
// Members of a cluster with a lease, and former masters, forward sends to the master: see forwarding.go. A master that
// stops hands over first, and can go on forwarding until all clients have new routes: see [Broker.Drain].
//
// A slave that cannot serve a pull returns the consumer to the master, instead of answering with an error.
// Answers of [Options].Wrap are not changed.
//
// # Messages that wait
//
// Messages with a delay level wait in a topic of their own. Timer messages wait in the scheduler's journal, and not in
// RocketMQ's timer wheel. Package schedule delivers both exactly once.
//
// A popped message is a lease of package group. So is an open transaction that is being checked: see
// [TransactionOptions], and Complete in package group. Their state is converted from and to RocketMQ's.
//
// # Untrusted clients
//
// Clients may send any request. Their use of resources is limited:
//
//	connections, memory of requests and unread answers    remoting.Options
//	topics, groups, progress, clients, locks, queues      Options.MaxTable; the share of a client: limits.go
//	concurrent searches, sizes of decoded bodies          handle.go, batch.go, internal/protocol
//
// With [Options].Users each request needs a signature (access.go) and the permissions in its row of requests.go.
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
//  7. the lock of progress.Consumers, which calls the store for the ends of epochs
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
