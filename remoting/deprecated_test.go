package remoting_test

import (
	"bytes"
	"errors"
	"testing"

	current "github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/remoting"
)

func TestClientCallsAServer(t *testing.T) {
	l := testport.Listen(t)
	server := remoting.NewServer(remoting.Options{Handler: func(r *current.Request) {
		_ = r.Ticket().Answer(&remoting.Command{Code: remoting.PullNotFound, Body: r.Body}) // the client checks it
	}})
	defer server.Close()
	go func() { _ = server.Serve(l) }() // until Close
	conn, err := remoting.Dial(t.Context(), l.Addr().String(), remoting.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	request := &remoting.Command{Code: remoting.PullMessage, Version: remoting.Version, Body: []byte("echo")}
	answer, err := conn.Call(t.Context(), request)
	if err != nil || answer.Code != current.PullNotFound || string(answer.Body) != "echo" {
		t.Errorf("%+v: %v", answer, err)
	}
	if counters := server.Counters(); counters != (remoting.Counters{Open: 1}) {
		t.Errorf("%+v", counters)
	}
	server.Close()
	waitfor.Receive(t, "the end of the connection", conn.Done())
	if _, err := conn.Call(t.Context(), request); !errors.Is(err, remoting.ErrClosed) {
		t.Errorf("call after the end: %v", err)
	}
}

func TestFramesAreEncodedAndDecoded(t *testing.T) {
	for _, form := range []remoting.Form{remoting.JSON, remoting.Binary} {
		sent := remoting.Command{Code: remoting.SendMessage, Language: remoting.Go, Encoding: form, Body: []byte("one"),
			Fields: remoting.Fields{remoting.Field{Name: "topic", Value: "orders"}}}
		frame := remoting.Append(nil, &sent)
		if head := remoting.AppendHead(nil, &sent, 3); !bytes.Equal(append(head, "one"...), frame) {
			t.Errorf("head %q of frame %q", head, frame)
		}
		var got remoting.Command
		err := remoting.Decode(frame[4:], &got)
		topic, _ := got.Fields.Get("topic")
		if err != nil || got.Code != current.SendMessage || got.Encoding != form || topic != "orders" {
			t.Errorf("%+v: %v", got, err)
		}
		if err := remoting.Decode(frame[4:9], &got); !errors.Is(err, remoting.ErrFrame) {
			t.Errorf("truncated frame: %v", err)
		}
	}
}
