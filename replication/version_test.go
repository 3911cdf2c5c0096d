package replication

import (
	"encoding/json"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// That release takes a master without knowsArchives for too old, and becomes bound by the welcome.
func TestMasterWelcomesTheHelloOfRelease08(t *testing.T) {
	w, err := answerTo(t, `{"version":5,"newestVersion":5,"cluster":"default","name":"b","report":{"majority":1}}`)
	if err != nil || w.Version != wireVersion || !w.KnowsArchives || !w.Bound {
		t.Errorf("%+v, %v", w, err)
	}
}

func wantBothVersions(t *testing.T, err error, other string) {
	t.Helper()
	if !errors.Is(err, errRefused) {
		t.Fatalf("got %v, want a refusal", err)
	}
	if text := err.Error(); !strings.Contains(text, other) || !strings.Contains(text, spoken.String()) {
		t.Errorf("%q does not name %s and %v", text, other, spoken)
	}
}

// answerTo returns the welcome or the refusal that a master sends for a hello.
func answerTo(t *testing.T, hello string) (welcome, error) {
	n := startNode(t, openEmpty(t), Options{})
	l, _ := client(t, func(c net.Conn) error { return n.serve(n.ctx, c) })
	_, err := n.greet(l)
	storetest.Must(t, err)
	storetest.Must(t, l.sendJSON(kindHello, json.RawMessage(hello)))
	b, err := l.expect(kindWelcome)
	if err != nil {
		return welcome{}, err
	}
	return decode[welcome](kindWelcome, b)
}

func TestMasterNegotiatesWithLaterReleases(t *testing.T) {
	w, err := answerTo(t,
		`{"version":4,"newestVersion":99,"cluster":"default","name":"b","report":{"majority":3},"x":1}`)
	if err != nil || w.Version != wireVersion {
		t.Errorf("version %d, %v", w.Version, err)
	}
	_, err = answerTo(t, `{"version":98,"newestVersion":99,"epochs":"of another type"}`)
	wantBothVersions(t, err, "versions 98 to 99")
}

func TestSlaveRefusesVersionThatItHasNotOffered(t *testing.T) {
	n := startNode(t, openEmpty(t), Options{Master: At("")})
	l, result := client(t, func(c net.Conn) error { return n.attach(n.ctx, masterLink(n, c)) })
	_, err := io.ReadFull(l.conn, make([]byte, len(greeting)))
	storetest.Must(t, err)
	_, err = n.authenticate(l)
	storetest.Must(t, err)
	b, err := l.expect(kindHello)
	storetest.Must(t, err)
	if offered, err := decode[versions](kindHello, b); err != nil || offered != spoken {
		t.Errorf("the slave offers %v, %v", offered, err)
	}
	for _, member := range []string{`"knowsArchives":true`, `"majority":2`} { // release 0.8 needs them
		if !strings.Contains(string(b), member) {
			t.Errorf("the hello lacks %s: %s", member, b)
		}
	}
	storetest.Must(t, l.sendJSON(kindWelcome, welcome{Version: 99, SegmentSize: 4096, StartOver: true}))
	wantBothVersions(t, waitfor.Receive(t, "the end of the connection", result), "version 99")
}

// Format 1 lists the slaves that may have more than the master's disk, until the master is closed.
func TestUncleanStopOfFormat1MakesMasterWait(t *testing.T) {
	for members, waits := range map[string]bool{`null`: false, `["slave"]`: true} {
		store := openEmpty(t)
		first := startNode(t, store, Options{})
		_, err := store.Append(t.Context(), storetest.Message("orders", 0, 0, 100))
		storetest.Must(t, errors.Join(err, first.Close()))
		file := layout.Store(store.Dir()).ReplicationFile(nil)
		old := `{"epochs":[{"number":1,"start":0,"id":"8f7f"}],"members":` + members + `,"compared":0}`
		storetest.Must(t, file.Write(json.RawMessage(old)))

		o := Options{Name: "master", Replicas: []string{"127.0.0.1:1"}, DeadAfter: time.Hour} // limits the wait
		o.Acks = NoAcks
		n, err := Start(store, o)
		storetest.Must(t, err)
		waitfor.State(t, "the master has decided", func() (string, bool) {
			reason := n.Status().State
			return reason, n.master.open.Load() || strings.Contains(reason, "it waits for")
		})
		if n.master.open.Load() == waits {
			t.Errorf("members %s: %s", members, n.Status().State)
		}
		storetest.Must(t, n.Close())
	}
}
