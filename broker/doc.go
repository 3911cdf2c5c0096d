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
// The common commands of mqadmin work. Unknown requests are answered with "not supported".
//
// [Options].Wrap and Accept add request codes, permissions and rules for messages: see examples/custombroker.
//
// # Fail-over
//
// A master and its slaves have the same broker name. The master registers at the name servers with the id 0, slaves
// with their own ids. Package replication decides which broker is the master.
//
// While the master is slow or away, consumers read from slaves, and commit their progress there. Producers use the
// masters of other broker names. Every broker sends its topics, groups and progress to the others, and merges theirs:
// the newest change of an entry wins. So progress that was committed at a slave is at the master when consumers return
// to it, and a broker that has lost its tables gets them back. After a promotion, progress in records that are lost
// counts up to the last common record.
//
// The master sends all queues of a group's topic to the same slave. A slave that cannot serve a pull returns the consumer
// to the master at once, instead of answering with an error. It reports where its log begins and which consumers it has
// refused in the last 10 s, and the master does not send those there. Answers of [Options].Wrap are not changed.
//
// Without a master, name servers return a read-only route in which a slave has the id 0; RocketMQ's need
// supportActingMaster for that. Ordered consumers lock their queues there. Brokers exchange their locks twice a second.
// Delayed messages wait for a master. Only masters register topics: if the name server or all slaves restart, too, the
// route is missing until there is a master again.
//
// RocketMQ's brokers do not exchange tables in this way. As their master or slave, this broker transfers the progress
// by requests: see rocketmq.go.
//
// # Delayed messages
//
// Delayed messages wait in a topic of their own, with one queue for each delay level. When they are due, the master
// appends them to their real topics, exactly once: see package schedule.
//
// A timer message has any delivery time within Options.Schedule.MaxDelay, to the millisecond. Until then its producer can
// recall it. It waits in the scheduler's journal, and not in RocketMQ's timer wheel. So neither broker delivers the waiting
// timer messages of the other. A RocketMQ broker that continues a store without its own timer files, such as the copy of a
// slave, delivers the past messages of rmq_sys_wheel_timer again.
//
// Deleting a topic deletes its waiting messages and open transactions, except in queues that never had a message.
//
// # Transactions
//
// The message of an open transaction waits in RMQ_SYS_TRANS_HALF_TOPIC. A commit appends it to its real topic exactly
// once, also after a crash or fail-over: see Complete in package group. If the result is missing, the master asks a
// producer of the same group: see [TransactionOptions]. Retention treats half messages like other unread messages.
//
// This broker and RocketMQ's continue each other's transactions: see marks.go.
//
// # Request-reply
//
// The master passes a reply to the producer of the request, and stores it in <cluster>_REPLY_TOPIC. It finds the producer
// by the client id in its heartbeats. As in RocketMQ, access control does not verify client ids.
//
// The Java client 5.3.3 needs the form of request with a callback: its blocking form stops waiting once the request is sent.
//
// # Filters
//
// Consumers filter by tags, or by properties: see package sql92. Clients cannot evaluate SQL92 themselves. So their pulls are
// refused while the condition is invalid, switched off by [Options].NoSQLFilters, or unknown until the next heartbeat. Their
// progress then stays where it is.
//
// # Dashboards
//
// The broker and the name service answer the requests of rocketmq-dashboard and rocketmq-exporter. Rates and pull offsets
// are kept in memory, for up to 1,000 topics and 1,000 pairs of topic and group. Figures of thread pools are 0.
//
// # Pop consumption
//
// A popped message is a lease of package group, so invisible times and acknowledgements are as durable as messages. Only the
// master serves pops. The gRPC clients of RocketMQ 5 pop through RocketMQ's proxy. These points differ from RocketMQ:
//
//   - A message is delivered again from its own queue, not from a retry topic. After retryMaxTimes retries of its group,
//     the broker moves it to the dead-letter topic.
//   - The progress of a group is its oldest unacknowledged message. Lags and retention count from there. A pull consumer, or a
//     RocketMQ broker with this store, continues there and may repeat later messages. So does a popping group, if a
//     master starts while any progress is beyond the end of its queue, as after a power cut.
//   - The broker does not read RocketMQ's pop checkpoints, pop retry topics and messageRequestMode.json. Before it takes over
//     such a store, let consumers acknowledge all popped messages. Set the modes again afterwards.
//
// # Unread messages
//
// The log records which groups lose messages by retention. If a consumer pulls a deleted message, it continues with the
// first remaining one. The field lostMessages of the answer has the number of messages that it has lost.
//
// # Untrusted clients
//
// Clients may send any request. Their use of resources is limited:
//
//	connections, memory of requests and unread answers    remoting.Options
//	topics, groups, progress, clients, locks, queues      Options.MaxTable, see names.go
//	concurrent searches, sizes of decoded bodies          handle.go, header.go, batch.go
//
// The answer to GET_BROKER_RUNTIME_INFO has the numbers of refused and closed connections.
//
// # Access control
//
// With [Options].Users each request needs a signature (access.go) and the permissions in its row of permissions.go.
// Changes of users (users.go) apply from the next request on: a long poll that is already waiting is still answered.
// Brokers with the same name exchange their users in the background. The newest change of a user wins.
//
// # Files
//
// Besides the store, a broker has its tables in the store's directory config, in RocketMQ's format. They are saved
// every few seconds, after each change by an administrator, and by Close.
//
// # Locks
//
//	Broker.sending → tables.saving → tables.mu
//	Broker.sendingInfo → refusals.mu
//	pops.topics → tables.saving, pops.groups
//	pops.groups → Broker.epochMu, tables.mu, the journal
//	longPolls.mu → the store
//	transactions.mu → the journal, or the mutex of progress.Consumers → the store
//	Broker.epochMu → the mutex of progress.Consumers → the store
//
// All other mutexes of this package are held without these, except longPolls.handling, which comes first.
//
// Source: the processors of RocketMQ 4.9 and 5.3, which are named at the handlers.
package broker
