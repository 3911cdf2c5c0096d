// Nodeproc is the child process of package nodeproc, with flags for a lease and an archive. The tests build it with the
// source of the last release, too.
package main

import (
	"flag"
	"strings"
	"time"

	"github.com/warmlog/warmlog/archive"
	"github.com/warmlog/warmlog/internal/testing/nodeproc"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication/etcdlease"
	"github.com/warmlog/warmlog/replication/raftlease"
)

func main() {
	etcd := flag.String("etcd", "", "address of etcd")
	voters := flag.String("voters", "", "addresses of all voters, separated by commas")
	voter := flag.String("voter", "", "address of the node's own voter")
	voterDir := flag.String("voter-dir", "", "directory of that voter")
	isFirst := flag.Bool("init", false, "begin a new group")
	bucket := flag.String("archive", "", "directory of the archive")
	flag.Parse()

	nodeproc.ServeConfigured(func(o *node.Options) (err error) {
		const cluster, ttl = "default", 4 * time.Second
		r := &o.Replication
		r.Init = *isFirst
		if *bucket != "" {
			o.Store.Archive.Bucket = archive.Dir(*bucket)
		}
		switch {
		case *etcd != "":
			r.Lease, err = etcdlease.Open(etcdlease.Options{Endpoints: []string{*etcd}, Cluster: cluster, TTL: ttl})
		case *voters != "":
			r.Lease, err = raftlease.Open(raftlease.Options{
				Voters: strings.Split(*voters, ","), Listen: *voter, Dir: *voterDir, Logger: o.Logger,
			})
		}
		return err
	})
}
