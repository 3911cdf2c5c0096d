// Package naming has RocketMQ's name service: a [Server] for brokers and clients, also those of RocketMQ, and a
// [Registrar], with which a broker registers. Package nameservice gives users the server.
//
//	broker ── registers every 30 s ──▶ [Table] ──▶ route of a topic ── every 30 s ──▶ client
//
// Brokers with the same name hold the same messages. The one with id 0 is their master, and registers their topics. A
// broker leaves the routes when its connection ends, when it unregisters, or when it has not registered for too long.
// A registration can name a shorter time for that, and is then repeated more often.
//
// While brokers have no master, their routes are read-only, and name a slave as the acting master: clients ask only the
// id 0 for queue locks and for the bounds of queues. Slaves without a master register their topics, so that the routes
// outlast restarts of the name server and of the slaves. These topics count only while no master is registered, and
// replace none that a master has registered.
// RocketMQ's name servers differ if they restart without a master: one of 4.9 has no route, and one of release 5 takes
// the topics from one slave, and keeps them until they are deleted there.
//
// The state version of a registration is the epoch of the broker's log. While a master is registered, a broker of an
// older epoch cannot take its place. RocketMQ's name server has the same rule.
//
// An operator can drain the brokers with a name, which makes their routes read-only, and fix the queues of an ordered
// topic. The latter is a key-value pair, which the server saves: see [Server.OpenConfig].
//
// The server keeps all else in memory: brokers register again after its restart. [Table] limits the number of brokers.
// No other lock is taken while Table.mu is held.
//
// Invariant: the server gives no route rather than a wrong one, because a client that gets none keeps the route that it
// has. So a master registers all its topics each time, and a deleted topic leaves the route before its deletion is
// answered. A server with a file saves the names of the broker groups (roster.go). After a restart it withholds routes
// until those groups have registered again, instead of denying a topic or omitting a group. Meanwhile it holds each
// request for up to 2 s, and then refuses it (warmup.go). It stops waiting for a group after 10 s, or after 35 s for a
// group of RocketMQ's brokers, which register less often.
//
// Source: RouteInfoManager, DefaultRequestProcessor and ClientRequestProcessor of RocketMQ 4.9 and 5.3. Static topics
// are not supported.
package naming
