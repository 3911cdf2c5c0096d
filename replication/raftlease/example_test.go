package raftlease_test

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"path/filepath"

	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/raftlease"
)

// Two nodes and an arbiter elect a master, and another one when that stops. In production each of the three is a
// process on a machine of its own.
func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "warmlog-example")
	check(err)
	defer os.RemoveAll(dir)
	voters := freeAddresses(3) // the same list in each process

	// An arbiter is a voter and nothing else.
	arbiter, err := raftlease.Open(raftlease.Options{Voters: voters, Listen: voters[2], Dir: filepath.Join(dir, "c")})
	check(err)
	defer arbiter.Close()

	// A node keeps the state of its voter in the directory "voter" of its store, which backups leave out.
	start := func(name, voter string, isFirst bool) (n *node.Node, stop func()) {
		store := filepath.Join(dir, name)
		lease, err := raftlease.Open(raftlease.Options{
			Voters: voters, Listen: voter, Dir: filepath.Join(store, "voter"),
		})
		check(err)
		n, err = node.Open(ctx, store, node.Options{
			ClientAddress: name + ".example.com:8080",
			Replication:   replication.Options{Listen: "127.0.0.1:0", Lease: lease, Init: isFirst},
		})
		check(err)
		return n, func() {
			check(n.Close()) // first, because a master needs the lease to hand over
			check(lease.Close())
		}
	}
	a, stopA := start("a", voters[0], true) // Init is only for the first start of a new group
	b, stopB := start("b", voters[1], false)
	defer stopB()

	check(a.Ready(ctx))
	_, err = a.Append(ctx, &message.Message{Topic: "orders", Body: []byte("at a")})
	check(err)

	// Only a node of the in-sync set can be elected, because it has all acknowledged messages.
	for cluster := (replication.Cluster{}); len(cluster.InSync) < 2; {
		cluster, err = arbiter.Watch(ctx, cluster.Revision)
		check(err)
	}
	stopA() // after a crash, b would have to wait until the lease has expired

	check(b.Ready(ctx))
	_, err = b.Append(ctx, &message.Message{Topic: "orders", Body: []byte("at b")})
	check(err)
	for record, err := range b.Store().Messages(ctx, "orders", 0, 0) {
		check(err)
		fmt.Printf("%d %s\n", record.QueueOffset(), record.Body())
	}
	// Output:
	// 0 at a
	// 1 at b
}

// freeAddresses returns different addresses of this machine at which nothing listens.
func freeAddresses(n int) (addresses []string) {
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		check(err)
		defer l.Close()
		addresses = append(addresses, l.Addr().String())
	}
	return addresses
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
