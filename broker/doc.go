// Package broker is a broker for RocketMQ's official clients, on top of package warmlog. It is also an example: each
// family of requests has a file, which shows how it uses the engine.
//
//	client ─▶ remoting ─▶ handle.go ─▶ send.go       warmlog.Store.AppendAsync
//	                                   pull.go       warmlog.Store.Get, Register
//	                                   pop.go        group.Group.TakeFrom, Wait
//	                                   route.go      routing: the broker for the next pull
//	                                   offsets.go    progress.Consumers
//	                                   clients.go    members of consumer groups
//	                                   …
//	other brokers ─▶ replication: the log; topics, groups and progress as documents
//	                 remoting: the same tables, for RocketMQ's slaves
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
// tables (exchange.go). RocketMQ's brokers do not, so rocketmq.go transfers the tables by requests.
//
// A slave that cannot serve a pull returns the consumer to the master, instead of answering with an error
// (detours.go). Answers of [Options].Wrap are not changed.
//
// # Messages that wait
//
// Messages with a delay level wait in a topic of their own. Timer messages wait in the scheduler's journal, and not in
// RocketMQ's timer wheel. Package schedule delivers both exactly once.
//
// A popped message is a lease of package group. So is an open transaction that is being checked: see
// [TransactionOptions], and Complete in package group. marks.go converts the state of transactions from and to
// RocketMQ's.
//
// # Untrusted clients
//
// Clients may send any request. Their use of resources is limited:
//
//	connections, memory of requests and unread answers    remoting.Options
//	topics, groups, progress, clients, locks, queues      Options.MaxTable, see names.go
//	concurrent searches, sizes of decoded bodies          handle.go, header.go, batch.go
//
// With [Options].Users each request needs a signature (access.go) and the permissions in its row of permissions.go.
// users.go changes users and sends them to the other brokers.
//
// # Locks
//
// Locks are taken in this order, and at most one of each line:
//
//  1. longPolls.handling
//  2. pops.topics, transactions.mu, Broker.sending, Broker.sendingInfo
//  3. pops.groups
//  4. Broker.epochMu, counts.mu, tables.saving, the lock of the journal
//  5. tables.mu
//  6. the lock of progress.Consumers, which calls the store for the ends of epochs
//  7. longPolls.mu, clients.mu, producers.mu, locks.mu, pops.mu, refusals.mu, others.changing
//  8. the locks of the store from writer.using on, those of a connection, and replication's documents.mu
//
// Other packages call the broker with locks that come before these: the store calls Broker.readers during a run of
// retention, replication calls Broker.received with documents.receiving held, and the scheduler holds its lock while
// it reads and sets the progress of delay levels. With [Options].Wrap, the handlers that do not block and
// Options.Accept run with longPolls.handling held.
//
// Source: the processors of RocketMQ 4.9 and 5.3, which are named at the handlers.
package broker
