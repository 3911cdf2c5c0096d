package raftlease

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/replication/internal/core"
)

// answerAsRelease06 answers the requests on a connection with a card that has no TTL, and counts them by their kind.
func answerAsRelease06(o *Options, plain net.Conn, own *card, count func(kind)) {
	defer hangUp(plain)
	for conn, err := o.admit(plain); err == nil; {
		var r *request
		if r, err = receive[request](conn, maxFrame); err == nil {
			count(r.Kind)
			err = send(conn, &response{Card: own})
		}
	}
}

// The old voter has the seat of the third one, whose vote would give the first a majority.
func TestVoterThatIsTooOldIsRefused(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		first, old := r.hosts[0], r.hosts[2]
		own := old.voter.card()
		own.TTL = 0
		r.hosts[1].kill()
		old.kill()
		o := old.options()
		o.Cluster = first.o.Cluster
		listener, err := old.process.Listen(o.Listen)
		must(t, err)
		defer old.process.Kill()
		requests := make(chan kind, 1000)
		go func() {
			for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
				go answerAsRelease06(&o, conn, own, func(k kind) { requests <- k })
			}
		}()

		for _, ask := range []request{{Kind: kindCard, From: own}, {Kind: kindRaft, From: own}, {Kind: kindRead}} {
			conn, err := o.connect(t.Context(), first.address())
			must(t, err)
			answer, err := exchange(t.Context(), conn, &ask)
			must(t, err)
			if hangUp(conn); answer.Error != core.ErrTooOld.Error() || !answer.Final {
				t.Errorf("the answer to %s is %+v", ask.Kind, answer)
			}
		}
		time.Sleep(pollTimeout)
		_ = first.Fault() // it is nil until the fault has lasted
		time.Sleep(patience)
		if err := first.Fault(); err == nil || !strings.Contains(err.Error(), core.TooOldRemedy) {
			t.Errorf("the fault is %v", err)
		}
		if n := len(requests); n > 2*int((pollTimeout+patience)/pollPause) {
			t.Errorf("the old voter has got %d requests", n)
		}
		for len(requests) > 0 {
			if k := <-requests; k != kindCard {
				t.Fatalf("the old voter has got a request %s", k)
			}
		}
	})
}
