// Custombroker is a broker for RocketMQ's clients with rules of its own. It accepts only JSON, forbids the deletion of
// topics, and answers one more request code.
//
//	custombroker -dir DIR
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/nameservice"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/message"
)

// countRefused is the code of the request for the number of refused messages.
const countRefused = 9000

var refused atomic.Int64

func accept(m *message.Message) error {
	if !json.Valid(m.Body) {
		refused.Add(1)
		return errors.New("the body must be uncompressed JSON")
	}
	return nil
}

func wrap(next func(*remoting.Request)) func(*remoting.Request) {
	return func(r *remoting.Request) {
		var answer remoting.Command
		switch r.Code {
		case countRefused:
			answer.Body = fmt.Append(nil, refused.Load())
		case remoting.DeleteTopicInBroker:
			answer.Code, answer.Remark = remoting.NoPermission, "topics cannot be deleted"
		default:
			next(r)
			return
		}
		_ = r.Ticket().Answer(&answer) // fails if the client has left
	}
}

func main() {
	dir := flag.String("dir", "", "directory of the store")
	address := flag.String("name-service", "127.0.0.1:9876", "address for clients")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	listener, err := net.Listen("tcp", *address)
	check(err)
	names := nameservice.NewServer(remoting.Options{})
	defer names.Close()
	go func() { check(names.Serve(listener)) }()

	b, err := broker.Open(ctx, broker.Options{
		Dir: *dir, Listen: "127.0.0.1:0", HA: "127.0.0.1:0", NameServers: []string{listener.Addr().String()},
		Wrap: wrap, Accept: accept,
	})
	check(err)
	check(b.Node().Ready(ctx))
	fmt.Println(listener.Addr(), b.Address())
	<-ctx.Done()
	check(b.Close())
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
