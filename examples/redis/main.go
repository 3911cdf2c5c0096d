// Warmlog-redis serves Redis Streams from disk, with a master and a slave. README.md has its commands, and how they
// differ from Redis.
//
// A stream is a topic with one queue, an entry is a message, and a consumer group is a group of package group. All
// state is in the log, so a promoted slave continues where its master has stopped.
package main

import (
	"context"
	"errors"
	"flag"
	"log"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/schedule"
)

func main() {
	o := node.Options{Logger: slog.Default()}
	dir := flag.String("dir", "redis-streams", "directory of the store")
	listen := flag.String("listen", "127.0.0.1:6379", "address for clients, which are not authenticated")
	flag.StringVar(&o.Replication.Listen, "ha", "", "address for other nodes, which are not authenticated")
	master := flag.String("master", "", "the address -ha of the master; it makes this node a slave")
	acks := flag.Int("acks", 1, "with -ha, the number of slaves that must have a write before its reply")
	flushed := flag.Bool("flushed", false, "sync each write before its reply, like appendfsync always")
	if flag.Parse(); flag.NArg() > 0 {
		log.Fatalf("unexpected argument %q: see -help", flag.Arg(0))
	}
	if o.Replication.Listen != "" {
		o.Replication.Acks = *acks
	}
	if *master != "" {
		o.Replication.Master = replication.At(*master)
	}
	if *flushed {
		o.Store.Durability = warmlog.Flushed
	}
	o.Store.SegmentSize = 128 << 20 // XTRIM and DEL free the disk in these steps

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	listener, err := net.Listen("tcp", *listen)
	if err == nil {
		err = serve(ctx, listener, *dir, o)
	}
	if err != nil {
		log.Fatal(err)
	}
}

// server has what all clients share.
type server struct {
	node      *node.Node
	store     *warmlog.Store
	scheduler *schedule.Scheduler
	// marker is a group that reads nothing. Its position in a topic shows that a key without entries exists, and its
	// version there is the time of the last ID. Unlike a message, that state keeps no segment on disk.
	marker *group.Group
	shards [256]shard
}

// serve runs a node until ctx ends, and closes the listener.
func serve(ctx context.Context, listener net.Listener, dir string, o node.Options) error {
	defer listener.Close()
	o.ClientAddress = listener.Addr().String()
	o.Store.NoIndex, o.Store.Limits.MemoryMessages = true, maxBatch
	o.Store.Retention.TopicMaxAge = map[string]time.Duration{deletions: 0} // with any entry, empty segments are deleted
	n, err := node.Open(ctx, dir, o)
	if err != nil {
		return err
	}
	s := &server{node: n, store: n.Store()}
	if s.scheduler, err = schedule.Open(s.store, schedule.Options{Logger: o.Logger}); err == nil {
		s.marker, err = group.Open(s.scheduler, "marker", group.Options{})
	}
	if err != nil {
		return errors.Join(err, n.Close())
	}
	o.Logger.Info("listening without authentication", "address", o.ClientAddress)

	context.AfterFunc(ctx, func() { _ = listener.Close() })
	var clients sync.WaitGroup
	for ctx.Err() == nil {
		if conn, err := listener.Accept(); err == nil {
			clients.Go(func() { s.serveClient(ctx, conn) })
		} else if ctx.Err() == nil {
			o.Logger.Warn("cannot accept a client", "error", err)
			time.Sleep(time.Second)
		}
	}
	clients.Wait()
	return errors.Join(s.scheduler.Close(), n.Close())
}
