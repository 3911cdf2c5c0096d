package operate

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// serve returns the tool's end of a connection, and a channel with the result of the node's end.
func serve(t *testing.T, handle func(context.Context, *Request) *Answer) (net.Conn, <-chan error) {
	tool, node := net.Pipe()
	t.Cleanup(func() { tool.Close() })
	ended := make(chan error, 1)
	go func() { ended <- Serve(t.Context(), node, handle) }()
	return tool, ended
}

func echo(_ context.Context, r *Request) *Answer { return &Answer{Topics: []Topic{{Name: r.Topic}}} }

func TestRefusedRequestsLeaveTheConnectionUsable(t *testing.T) {
	tool, _ := serve(t, echo)
	for _, body := range []string{"", "[", `{"op":"trim","onlyIfRead":true}`, `{"trim":{"onlyIfRead":true}}`} {
		storetest.Must(t, writeFrame(tool, []byte(body)))
		answer, err := readFrame(tool, maxAnswer)
		if err != nil || !strings.Contains(string(answer), "malformed") {
			t.Errorf("the answer to %q is %s, %v", body, answer, err)
		}
	}
	for _, topic := range []string{"\xff", strings.Repeat("t", maxRequest)} {
		if _, err := Ask(tool, &Request{Topic: topic}); !errors.Is(err, ErrUnsent) {
			t.Errorf("the topic %.10q gets %v", topic, err)
		}
	}
	if answer, err := Ask(tool, &Request{Topic: "orders"}); err != nil || answer.Topics[0].Name != "orders" {
		t.Errorf("the answer is %+v, %v", answer, err)
	}
}

func TestOversizedRequestEndsTheConnection(t *testing.T) {
	tool, ended := serve(t, echo)
	_, err := tool.Write([]byte{0x7f, 0, 0, 0})
	storetest.Must(t, err)
	if err := <-ended; err == nil || !strings.Contains(err.Error(), "the limit is") {
		t.Errorf("the node's end returns %v", err)
	}
}

func TestRequestEndsWhenTheToolHasGone(t *testing.T) {
	causes := make(chan error, 1)
	tool, _ := serve(t, func(ctx context.Context, _ *Request) *Answer {
		<-ctx.Done()
		causes <- context.Cause(ctx)
		return &Answer{}
	})
	storetest.Must(t, writeFrame(tool, []byte("{}")))
	tool.Close()
	if err := <-causes; !errors.Is(err, io.EOF) {
		t.Errorf("the request ends with %v", err)
	}
}
