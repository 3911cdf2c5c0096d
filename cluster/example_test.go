package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"

	"github.com/warmlog/warmlog/cluster"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// Three machines run this program, each with its own SELF, such as 10.0.0.1:7000, and with the same PEERS and SECRET.
// Each of them adds a job, and they share the jobs of all.
func ExampleOpen() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	peers := os.Getenv("PEERS")
	if peers == "" { // each machine would lead a log of its own
		log.Print("PEERS is not set")
		return
	}
	n, err := cluster.Open(ctx, "data", cluster.Options{
		Self: os.Getenv("SELF"), Peers: strings.Split(peers, ","), Secret: []byte(os.Getenv("SECRET")),
	})
	if err != nil {
		log.Print(err)
		return
	}

	// At the first start, this call waits until all three run.
	_, err = n.Append(ctx, &message.Message{Topic: "mails", Body: []byte("hello from " + os.Getenv("SELF"))})
	if err == nil {
		options := node.WorkOptions{Topic: "mails", Group: "senders"}
		err = n.Work(ctx, options, func(_ context.Context, job *node.Job) error {
			_, err := fmt.Printf("%s\n", job.Body())
			return err
		})
	}
	log.Print(errors.Join(err, n.Close()))
}
