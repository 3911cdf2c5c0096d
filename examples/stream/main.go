// Stream is a partitioned stream on three nodes. Each node takes events. One of them prints each event, and trims the
// events that it has printed.
//
//	stream -dir a -http 127.0.0.1:8001 -self 127.0.0.1:9001 -peers 127.0.0.1:9001,127.0.0.1:9002,127.0.0.1:9003
//	stream -produce import-1 127.0.0.1:8001 127.0.0.1:8002 127.0.0.1:8003 <events.txt
//
//	POST /events?id=ID             append the body, unless an event has that id; its first word selects the partition
//	POST /batches?name=N&first=1   the same for each line of the body, with the ids N/1, N/2 and so on, and one sync
//
// Each event is stored once, and events with the same first word keep their order. A kill prints at most one batch
// again, with the same offsets.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/cluster"
	"github.com/warmlog/warmlog/examples/httpguard"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

const (
	topic      = "events"
	partitions = 4
	maxRequest = 1 << 20 // bytes
)

func main() {
	dir := flag.String("dir", "stream", "directory of the store")
	address := flag.String("http", "127.0.0.1:8001", "address for clients, which are not authenticated")
	self := flag.String("self", "127.0.0.1:9001", "address for the other nodes; on a network, all need $SECRET")
	var peers []string
	flag.Func("peers", "-self of all nodes, separated by commas; omit it for a node alone", func(list string) error {
		if peers = strings.Split(list, ","); strings.TrimSpace(list) == "" {
			return errors.New("it has no address")
		}
		return nil
	})
	producer := flag.String("produce", "", "send the input under this unique `name` to the nodes in the arguments")
	flag.Parse()
	if *producer != "" {
		check(produce(*producer, flag.Args()))
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	options := cluster.Options{Self: *self, Peers: peers, Secret: []byte(os.Getenv("SECRET"))}
	options.Node.Store.Deduplication.Window = 2 * retryFor
	options.Node.Store.Retention = warmlog.Retention{TrimConsumed: []string{topic}, Interval: time.Second}
	n, err := cluster.Open(ctx, *dir, options)
	check(err)
	http.HandleFunc("POST /events", func(w http.ResponseWriter, r *http.Request) { answer(w, store(n, r)) })
	http.HandleFunc("POST /batches", func(w http.ResponseWriter, r *http.Request) { answer(w, storeBatch(n, r)) })
	handler := httpguard.Handler(*address, http.MaxBytesHandler(http.DefaultServeMux, maxRequest))
	go func() { check(http.ListenAndServe(*address, handler)) }()
	if err := consume(ctx, n); !errors.Is(err, context.Canceled) {
		check(errors.Join(err, n.Close()))
	}
	check(n.Close())
}

// store appends the event of a request.
func store(n *node.Node, r *http.Request) error {
	body, err := io.ReadAll(r.Body)
	id := r.URL.Query().Get("id")
	if err != nil || id == "" {
		return fmt.Errorf("%w: an event needs an id, and at most 1 MiB", warmlog.ErrInvalid)
	}
	_, err = n.Append(r.Context(), eventOf(id, body))
	return err
}

// storeBatch appends the lines of a request, all or none. Put leaves out those whose ids it knows.
func storeBatch(n *node.Node, r *http.Request) error {
	body, bodyErr := io.ReadAll(r.Body)
	first, firstErr := strconv.Atoi(r.URL.Query().Get("first"))
	name, lines := r.URL.Query().Get("name"), bytes.SplitN(body, []byte("\n"), maxBatch+1)
	if errors.Join(bodyErr, firstErr) != nil || name == "" || len(lines) > maxBatch {
		return fmt.Errorf("%w: a batch needs a name, a first number, and at most %d lines and 1 MiB",
			warmlog.ErrInvalid, maxBatch)
	}
	var events []*message.Message
	for i, line := range lines {
		events = append(events, eventOf(fmt.Sprint(name, "/", first+i), line))
	}
	_, err := n.Put(r.Context(), warmlog.PutOptions{}, events...)
	return err
}

func eventOf(id string, body []byte) *message.Message {
	key, _, _ := bytes.Cut(body, []byte(" "))
	partition := int32(crc32.ChecksumIEEE(key) % partitions)
	return &message.Message{Topic: topic, QueueID: partition, UniqueKey: id, Body: body}
}

// consume prints the events of all partitions while this node is the master.
func consume(ctx context.Context, n *node.Node) error {
	options := node.ConsumeOptions{Topic: topic, Group: "printer", Durable: true}
	return n.Consume(ctx, options, func(events []message.View) error {
		for _, event := range events {
			if _, err := fmt.Printf("%d %d %q\n", event.QueueID(), event.QueueOffset(), event.Body()); err != nil {
				return err
			}
		}
		return nil
	})
}

func answer(w http.ResponseWriter, err error) {
	if errors.Is(err, warmlog.ErrInvalid) {
		http.Error(w, err.Error(), http.StatusBadRequest)
	} else if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
