// Eventstore keeps named streams of events on three nodes, one stream for each entity. A stream's version is the
// number of its events. All streams share one queue: each event has the key "name/version", and the store's key index
// finds it. A table has the version of each stream, and one Put stores an event together with the new version.
// warmlog.TableLimits bounds the number of streams, because each node keeps their names in memory.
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
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/cluster"
	"github.com/warmlog/warmlog/examples/httpguard"
	"github.com/warmlog/warmlog/kv"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

const topic = "events"

var errVersion = errors.New("the stream has another version")

func main() {
	dir := flag.String("dir", "events", "directory of the store")
	address := flag.String("http", "127.0.0.1:8001", "address for clients, which are not authenticated")
	self := flag.String("self", "127.0.0.1:9001", "address for the other nodes; on a network, all need $SECRET")
	var peers []string
	flag.Func("peers", "-self of all nodes, separated by commas; omit it for a node alone", func(list string) error {
		if peers = strings.Split(list, ","); strings.TrimSpace(list) == "" {
			return errors.New("it has no address")
		}
		return nil
	})
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	options := cluster.Options{Self: *self, Peers: peers, Secret: []byte(os.Getenv("SECRET"))}
	n, err := cluster.Open(ctx, *dir, options)
	if err != nil {
		log.Fatal(err)
	}
	versions, err := kv.Open(n.Store(), "versions")
	if err != nil {
		log.Fatal(err)
	}
	s := &server{n, versions}
	http.HandleFunc("POST /streams/{name}", s.post)
	http.HandleFunc("GET /streams/{name}", s.list)
	go func() { log.Fatal(http.ListenAndServe(*address, httpguard.Handler(*address, http.DefaultServeMux))) }()
	<-ctx.Done()
	if err := n.Close(); err != nil {
		log.Fatal(err)
	}
}

type server struct {
	node     *node.Node
	versions *kv.Table // the number of events of each stream, in decimal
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
	if err := s.node.Sync(ctx); err != nil { // the reads then find the events that other nodes have taken
		return err
	}
	entry, err := s.versions.Get(ctx, name)
	if errors.Is(err, kv.ErrNotFound) { // the stream is new, or was stored by release 0.7, which had no tables
		entry.Value, err = s.print(ctx, io.Discard, name)
	}
	if err != nil {
		return err
	}
	if string(entry.Value) == fmt.Sprint(version) {
		event := &message.Message{Topic: topic, Keys: key(name, version+1), Body: body}
		event.Properties = []message.Property{{Name: "id", Value: id}}
		// If another writer has changed the entry since the Get, Put stores neither the event nor the version.
		change := s.versions.SetMessage(name, fmt.Append(nil, version+1), entry.Version)
		if _, err := s.node.Put(ctx, warmlog.PutOptions{}, event, change); !errors.Is(err, warmlog.ErrConflict) {
			return err
		}
		return s.append(ctx, name, version, id, body) // that writer can be an earlier request with this id
	}
	next, err := s.find(ctx, name, version+1)
	if err == nil && (next == nil || string(next.Property("id")) != id) {
		return errVersion
	}
	return err
}

func (s *server) list(w http.ResponseWriter, r *http.Request) {
	if _, err := s.print(r.Context(), w, r.PathValue("name")); err != nil {
		log.Print(err)
		panic(http.ErrAbortHandler) // the client must not take a part for the whole stream
	}
}

// print writes the events of a stream, and returns their number in decimal.
func (s *server) print(ctx context.Context, w io.Writer, name string) (version []byte, _ error) {
	for count := uint64(0); ; count++ {
		event, err := s.find(ctx, name, count+1)
		if event == nil || err != nil {
			return fmt.Append(nil, count), err
		}
		fmt.Fprintf(w, "%d %q\n", count+1, event.Body())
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
