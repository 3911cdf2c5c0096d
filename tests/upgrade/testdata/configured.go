package nodeproc

// The tests of upgrades add this file to package nodeproc, both in the last release and in the working tree.

import (
	"context"
	"io"
	"log"
	"net/rpc"
	"net/rpc/jsonrpc"
	"os"
	"sync"

	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/schedule"
)

// ServeConfigured is [Serve] for a node with options that [Config] lacks.
func ServeConfigured(configure func(*node.Options) error) {
	if err := rpc.RegisterName("Service", &configured{&Service{ctx: context.Background()}, configure}); err != nil {
		log.Fatal(err)
	}
	jsonrpc.ServeConn(struct {
		io.Reader
		io.WriteCloser
	}{exitAtEnd{os.Stdin}, os.Stdout})
}

type configured struct {
	*Service
	configure func(*node.Options) error
}

func (s *configured) Open(c Config, _ *None) (err error) {
	o := c.options()
	if err := s.configure(&o); err != nil {
		return err
	}
	s.node, err = node.Open(s.ctx, c.Dir, o)
	s.scheduler = sync.OnceValues(func() (*schedule.Scheduler, error) {
		return schedule.Open(s.node.Store(), schedule.Options{})
	})
	return err
}
