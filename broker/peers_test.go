package broker

import (
	"context"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/routing"
)

// BenchmarkPeers measures the list of peers, which many pulls need: at a master with three slaves, and at a slave.
func BenchmarkPeers(b *testing.B) {
	brokers := make([]*Broker, 4)
	for id := range brokers {
		o := Options{Dir: b.TempDir(), Name: "broker-a", ID: int64(id), Listen: "127.0.0.1:0", HA: "127.0.0.1:0"}
		o.Store.SegmentSize = 1 << 20
		if id != routing.MasterID {
			o.Master = replication.At(brokers[0].replication.Address().String())
		}
		one, err := Open(context.Background(), o)
		if err != nil {
			b.Fatal(err)
		}
		defer one.Close()
		brokers[id] = one
	}
	for _, at := range []struct {
		name   string
		broker *Broker
		peers  int
	}{{"master", brokers[0], 3}, {"slave", brokers[1], 1}} {
		var room [8]routing.Peer
		waitfor.AtLeast(b, "the peers of the "+at.name, at.peers, func() (able int) {
			for _, p := range at.broker.router.Peers(room[:0], 0) {
				if p.Alive && p.End >= 0 {
					able++
				}
			}
			return able
		})
		b.Run(at.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				at.broker.router.Peers(room[:0], 0)
			}
		})
	}
}
