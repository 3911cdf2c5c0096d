package bench

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/archive"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/testing/backlog"
	"github.com/warmlog/warmlog/internal/testing/s3test"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// BenchmarkArchiveNeighbours sends Flushed messages with random bodies to a master that waits for its slave, each on a
// volume of its own. The floor is the same pair without an archive.
//
// The server shares the processors of the nodes, so two further figures divide the cost: x-without-puts has all the
// work of the archive except for the transfer of its objects, and x-only-puts has such transfers and no archive.
func BenchmarkArchiveNeighbours(b *testing.B) {
	server := s3test.Start(b)
	n := &neighbours{B: b, Neighbours: backlog.BasicNeighbours, durability: warmlog.Flushed}
	backlog.ReportMediansOf(b, backlog.NeighboursRuns, func() backlog.Figures {
		alone := n.sendBeside(warmlog.Archive{})
		f := n.sendBeside(warmlog.Archive{Bucket: newDistantBucket(b, server)})
		f["p99-alone-ms"], f["x-alone"] = alone["p99-ms"], f["p99-ms"]/alone["p99-ms"]
		discarding := discardingBucket{newDistantBucket(b, server)}
		f["x-without-puts"] = n.sendBeside(warmlog.Archive{Bucket: discarding})["p99-ms"] / alone["p99-ms"]
		f["x-only-puts"] = n.sendBesidePuts(newDistantBucket(b, server))["p99-ms"] / alone["p99-ms"]
		return f
	})
}

// discardingBucket stores the objects with messages as empty ones.
type discardingBucket struct{ archive.Bucket }

func (d discardingBucket) Put(ctx context.Context, key string, data []byte) error {
	if strings.HasPrefix(key, "data/") {
		data = nil
	}
	return d.Bucket.Put(ctx, key, data)
}

// sendBesidePuts measures a new pair without an archive, while a bucket gets as many bytes as its log.
func (n *neighbours) sendBesidePuts(bucket archive.Bucket) backlog.Figures {
	data := make([]byte, 32<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	interval := time.Duration(len(data)) * time.Second / time.Duration(n.Rate*n.Body)
	var puts sync.WaitGroup
	defer puts.Wait()
	ctx, cancel := context.WithCancel(n.Context())
	defer cancel()
	puts.Go(func() {
		for next := time.Now().Add(interval); wake.Pause(ctx, time.Until(next)); next = next.Add(interval) {
			if err := bucket.Put(ctx, fmt.Sprint(next.Unix()), data); err != nil && ctx.Err() == nil {
				n.Error(err)
			}
		}
	})
	return n.sendBeside(warmlog.Archive{})
}

// sendBeside measures a new pair with an archive, which may be zero.
func (n *neighbours) sendBeside(a warmlog.Archive) (f backlog.Figures) {
	n.store.Archive, n.used = a, 0
	dir := n.newDisk()
	n.withPair(dir, n.newDisk(), func(master, _ *node.Node) {
		idle := func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		}
		all := n.measure(noisyBroker{nodeBroker{master}}, backlog.Job{Dir: dir, Run: idle})
		st, first := master.Store().Stats(), master.Store().Segments()[0]
		pages := backlog.Resident(n, first.File, 0, min(st.Written, first.To))
		f = backlog.Figures{
			"p99-ms": (all["send-p99-alone-ms"] + all["send-p99-ms"]) / 2, "read-MB/s": all["read-MB/s"],
			"%-resident": 100 * float64(pages.Resident) / float64(pages.Pages),
		}
		if st.Archive != nil {
			f["uploaded/log"] = float64(st.Archive.UploadedBytes) / float64(st.Written)
		}
	})
	return f
}

// noisyBroker gives each message a body that does not compress. It keeps the beginning, which identifies the message.
type noisyBroker struct{ backlog.Broker }

func (b noisyBroker) Send(ctx context.Context, m *message.Message) error {
	for rest := m.Body[32:]; len(rest) >= 8; rest = rest[8:] {
		binary.LittleEndian.PutUint64(rest, rand.Uint64())
	}
	return b.Broker.Send(ctx, m)
}
