// Eventstore keeps named streams of events on three nodes, one stream for each entity. A stream's version is the
// number of its events. Millions of streams share a few queues: each event has the key "name/version", and the store's
// key index finds it. So the program keeps no table of streams, and reads nothing at its start.
//
//	eventstore -dir a -http 127.0.0.1:8001 -self 127.0.0.1:9001 -peers 127.0.0.1:9001,127.0.0.1:9002,127.0.0.1:9003
//
//	POST /streams/{name}?version=V&id=ID   append the body if the stream has V events, and return its new version
//	GET  /streams/{name}                   list the events that this node has
//
// After status 409 another writer was first: read the stream, and decide again. After status 503, or without an answer,
// send the same request again, to any node and at any later time. Its id ensures that it succeeds if the first one was
// stored.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"log"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/cluster"
	"github.com/warmlog/warmlog/examples/httpguard"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

const (
	topic  = "events"
	queues = 16 // must not change once there are events
)

var errVersion = errors.New("the stream has another version")

func main() {
	dir := flag.String("dir", "events", "directory of the store")
	address := flag.String("http", "127.0.0.1:8001", "address for clients, which are not authenticated")
	self := flag.String("self", "127.0.0.1:9001", "address for the other nodes; on a network, all need $SECRET")
	peers := flag.String("peers", "", "-self of all nodes, separated by commas; empty: this node is alone")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	options := cluster.Options{Self: *self, Peers: strings.Split(*peers, ","), Secret: []byte(os.Getenv("SECRET"))}
	n, err := cluster.Open(ctx, *dir, options)
	if err != nil {
		log.Fatal(err)
	}
	s := &server{node: n}
	http.HandleFunc("POST /streams/{name}", s.post)
	http.HandleFunc("GET /streams/{name}", s.list)
	go func() { log.Fatal(http.ListenAndServe(*address, httpguard.Handler(*address, http.DefaultServeMux))) }()
	<-ctx.Done()
	if err := n.Close(); err != nil {
		log.Fatal(err)
	}
}

type server struct {
	node *node.Node
	// writing lets this node's writers of a queue take turns, so that they do not spoil each other's expected ends.
	writing [queues]sync.Mutex
}

func (s *server) post(w http.ResponseWriter, r *http.Request) {
	version, versionErr := strconv.ParseUint(r.URL.Query().Get("version"), 10, 63)
	body, bodyErr := io.ReadAll(http.MaxBytesReader(w, r.Body, 1<<20))
	id := r.URL.Query().Get("id")
	if errors.Join(versionErr, bodyErr) != nil || id == "" {
		http.Error(w, "an event needs a version, an id, and at most 1 MiB", http.StatusBadRequest)
		return
	}
	switch err := s.append(r.Context(), r.PathValue("name"), version, id, body); {
	case err == nil: // two nodes have the event, from this request or an earlier one with its id
		fmt.Fprint(w, version+1)
	case errors.Is(err, errVersion):
		http.Error(w, err.Error(), http.StatusConflict)
	case errors.Is(err, warmlog.ErrInvalid):
		http.Error(w, err.Error(), http.StatusBadRequest)
	default: // the event may be stored
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
}

// append adds an event to a stream that has a version.
func (s *server) append(ctx context.Context, name string, version uint64, id string, body []byte) error {
	queue := int32(crc32.ChecksumIEEE([]byte(name)) % queues)
	event := &message.Message{Topic: topic, QueueID: queue, Keys: key(name, version+1), Body: body}
	event.Properties = []message.Property{{Name: "id", Value: id}}
	s.writing[queue].Lock()
	defer s.writing[queue].Unlock()
	for {
		if err := s.node.Sync(ctx); err != nil { // the searches then find the events that other nodes have taken
			return err
		}
		// Another node can add an event during the searches. Put succeeds only if the queue still has this end.
		end, err := s.node.Store().QueueEnd(ctx, topic, queue)
		if err != nil && !errors.Is(err, warmlog.ErrUnknownQueue) { // a new queue ends at 0
			return err
		}
		if isStored, err := s.check(ctx, name, version, id); isStored || err != nil {
			return err
		}
		_, err = s.node.Put(ctx, warmlog.PutOptions{ExpectedEnd: &end}, event)
		if !errors.Is(err, warmlog.ErrConflict) {
			return err
		}
	}
}

// check returns errVersion unless a stream has a version, or the event after that version has an id.
func (s *server) check(ctx context.Context, name string, version uint64, id string) (isStored bool, _ error) {
	switch next, err := s.find(ctx, name, version+1); {
	case err != nil:
		return false, err
	case next != nil && string(next.Property("id")) == id:
		return true, nil
	case next != nil:
		return false, errVersion
	case version == 0:
		return false, nil
	}
	last, err := s.find(ctx, name, version)
	if last == nil {
		return false, cmp.Or(err, errVersion)
	}
	return false, err
}

func (s *server) list(w http.ResponseWriter, r *http.Request) {
	for version := uint64(1); ; version++ {
		event, err := s.find(r.Context(), r.PathValue("name"), version)
		if err != nil {
			log.Print(err)
			panic(http.ErrAbortHandler) // the client must not take a part for the whole stream
		}
		if event == nil {
			return
		}
		fmt.Fprintf(w, "%d %q\n", version, event.Body())
	}
}

// key returns the key of an event. It escapes the name, because a space would separate two keys.
func key(name string, version uint64) string { return fmt.Sprint(url.QueryEscape(name), "/", version) }

// find returns the event that has given a stream a version, or nil if this node shows none.
func (s *server) find(ctx context.Context, name string, version uint64) (*message.View, error) {
	found, err := s.node.Store().FindByKey(ctx, warmlog.KeyQuery{Topic: topic, Key: key(name, version)})
	switch {
	case err != nil:
		return nil, err
	case len(found.Offsets) > 0:
		event, _, err := s.node.Store().Record(found.Offsets[0], nil)
		return &event, err
	case found.More || len(found.Corrupt) > 0:
		return nil, fmt.Errorf("the search for %s is incomplete; corrupt: %v", key(name, version), found.Corrupt)
	}
	return nil, nil
}
