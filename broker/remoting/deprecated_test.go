package remoting

import (
	"errors"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func TestDeprecatedHoldsEndsAConnectionWithTooMuchMemory(t *testing.T) {
	held := make(chan error, 1)
	address, _ := startServer(t, Options{MaxMemory: 1 << 20, Handler: func(r *Request) {
		if !r.IsOneWay() {
			t.Error("Tell has sent a request that expects an answer")
		}
		held <- r.Ticket().Holds(2 << 20)
	}})
	conn := dial(t, address, Options{})
	select {
	case <-conn.Ended():
		t.Fatal("a new connection has ended")
	default:
	}
	if err := conn.Tell(&Command{Code: HeartBeat}); err != nil {
		t.Fatal(err)
	}
	if err := waitfor.Receive(t, "the result of Holds", held); !errors.Is(err, ErrFull) {
		t.Errorf("Holds above MaxMemory: %v", err)
	}
	waitfor.Receive(t, "the end of the connection", conn.Ended())
}
