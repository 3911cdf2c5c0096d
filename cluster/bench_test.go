package cluster_test

import (
	"fmt"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/cluster"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/kv"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// openOnLoopback opens three nodes with default options and a secret.
func openOnLoopback(b *testing.B) (nodes []*node.Node) {
	addresses := []string{testport.Address(b), testport.Address(b), testport.Address(b)}
	for _, self := range addresses {
		o := cluster.Options{Self: self, Peers: addresses, Secret: []byte("sixteen bytes or more")}
		n, err := cluster.Open(b.Context(), b.TempDir(), o)
		must(b, err)
		b.Cleanup(func() { must(b, n.Close()) })
		nodes = append(nodes, n)
	}
	return nodes
}

// BenchmarkGet reads 1,000 values of 1 KiB at a node of a group. A read with kv.AllowStale is the floor, because it
// does not ask whether the node is current. The goal is a tenth more than that.
func BenchmarkGet(b *testing.B) {
	n := openOnLoopback(b)[0]
	current, err := kv.Open(n.Store(), tableName)
	must(b, err)
	stale, err := kv.Open(n.Store(), tableName, kv.AllowStale)
	must(b, err)
	keys, sets := make([]string, 1000), make([]*message.Message, 1000)
	for i := range keys {
		keys[i] = fmt.Sprint("key", i)
		sets[i] = current.SetMessage(keys[i], make([]byte, 1<<10), kv.Any)
	}
	_, err = n.Put(b.Context(), warmlog.PutOptions{}, sets...)
	must(b, err)
	run := func(name string, table *kv.Table) {
		b.Run(name, func(b *testing.B) {
			for i := 0; b.Loop(); i++ {
				if _, err := table.Get(b.Context(), keys[i%len(keys)]); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
	run("current", current)
	run("stale", stale)
}
