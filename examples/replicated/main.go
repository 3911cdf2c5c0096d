// Replicated is a log server with fail-over. It acknowledges an entry once two nodes have it.
//
//	replicated -dir a -http 127.0.0.1:8001 -ha 127.0.0.1:9001
//	replicated -dir b -http 127.0.0.1:8002 -ha 127.0.0.1:9002 -master 127.0.0.1:9001
//
//	POST /log          append the body, and return its offset
//	GET  /log/{from}   stream the entries from an offset on; any node answers
//	POST /promote      make this node the master
//
// It replicates a bare log, whose readers keep their own positions, and an operator replaces its master. For nodes that
// do so themselves, and that all take appends, use package cluster instead: see examples/service.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"syscall"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/examples/httpguard"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

func main() {
	dir := flag.String("dir", "log", "directory of the store, and unique name of the node")
	address := flag.String("http", "127.0.0.1:0", "address for clients")
	ha := flag.String("ha", "127.0.0.1:0", "address for other nodes; on a network, all need $REPLICATION_SECRET")
	master := flag.String("master", "", "-ha of the master; empty: this node is the master")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	store, err := warmlog.Open(*dir, warmlog.Options{Role: getmessage.Slave}) // the node sets the role
	check(err)
	options := replication.Options{Name: *dir, Listen: *ha, Acks: 1}
	options.Secret = []byte(os.Getenv("REPLICATION_SECRET"))
	if *master != "" {
		options.Master = replication.At(*master)
	}
	node, err := replication.Start(store, options)
	check(err)

	s := server{store, node}
	http.HandleFunc("POST /log", s.append)
	http.HandleFunc("GET /log/{from}", s.stream)
	http.HandleFunc("POST /promote", s.promote)
	listener, err := net.Listen("tcp", *address)
	check(err)
	fmt.Println(listener.Addr(), node.Address())
	go func() { check(http.Serve(listener, httpguard.Handler(*address, http.DefaultServeMux))) }()
	<-ctx.Done()
	check(node.Close())
	check(store.Close())
}

type server struct {
	store *warmlog.Store
	node  *replication.Node
}

func (s server) append(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 1<<20))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	placed, err := s.store.Append(r.Context(), &message.Message{Topic: "log", Body: body})
	if err != nil { // the client tries again, or another node; the entry may then be stored twice
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	fmt.Fprint(w, placed.QueueOffset)
}

func (s server) stream(w http.ResponseWriter, r *http.Request) {
	from, err := strconv.ParseInt(r.PathValue("from"), 10, 64)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	for item, err := range s.store.FollowFrom(r.Context(), "log", 0, warmlog.PositionAt(from)) {
		if err != nil {
			fmt.Fprintln(w, "error:", err)
		} else {
			fmt.Fprintf(w, "%d %q\n", item.QueueOffset(), item.Body())
		}
		w.(http.Flusher).Flush()
	}
}

func (s server) promote(w http.ResponseWriter, r *http.Request) {
	if err := s.node.Promote(r.Context(), false); err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
