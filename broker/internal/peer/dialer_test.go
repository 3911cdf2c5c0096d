package peer

import (
	"crypto/tls"
	"sync/atomic"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
)

func TestTLSIsUsedWhereEitherEndRequiresIt(t *testing.T) {
	for _, row := range []struct {
		name            string
		refuses, closes bool // the peer, for a plain connection
		own             *tls.Config
		wantPlain       int64 // of two connections
	}{
		{name: "neither end", wantPlain: 2},
		{name: "this broker", own: &tls.Config{InsecureSkipVerify: true}},
		{name: "the peer", refuses: true, wantPlain: 1},
		{name: "a peer that gives no reason", closes: true, wantPlain: 1},
	} {
		var plain atomic.Int64
		s := remoting.NewServer(remoting.Options{RequireTLS: row.refuses, Handler: func(r *remoting.Request) {
			if _, secure := r.Conn().TLS(); !secure {
				plain.Add(1)
				if row.closes {
					r.Conn().Close()
				}
			}
			_ = r.Ticket().Answer(&remoting.Command{})
		}})
		address := brokertest.Serve(t, s)
		d := Dialer{TLS: row.own}
		for range 2 {
			conn, answer, err := d.Open(t.Context(), address, &remoting.Command{})
			if err != nil || answer.Code != remoting.Success {
				t.Fatalf("%s: %+v, %v", row.name, answer, err)
			}
			conn.Close()
		}
		s.Close()
		if got := plain.Load() + s.RefusedPlain(); got != row.wantPlain {
			t.Errorf("%s: %d plain connections, want %d", row.name, got, row.wantPlain)
		}
	}
}
