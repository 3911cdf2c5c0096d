// Package etcd tests nodes that elect their master through a real etcd, on real sockets. The other tests of elections
// stand in packages node and replication, and use a lease in memory. These cannot stand beside them, because
// "go mod tidy" would then add etcd and gRPC to the go.sum of every program that imports those packages.
package etcd
