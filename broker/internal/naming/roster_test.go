package naming

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker/internal/peer"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// restart returns a server that has the file of another one, at which the groups a and b were registered.
func restart(t *testing.T) operator {
	path := filepath.Join(t.TempDir(), "kvConfig.json")
	open := func(s *Server) error { return s.OpenConfig(path) }
	first := operate(t, open)
	first.join("a", masterID)
	first.join("b", masterID)
	waitfor.Text(t, "the saved roster", `"b"`, func() string { // as before a kill
		text, _ := os.ReadFile(filepath.Join(filepath.Dir(path), rosterFile)) // may be missing
		return string(text)
	})
	first.server.Close()
	return operate(t, open)
}

// join registers a broker. A master has the topic Orders. Its group counts as RocketMQ's, and so is awaited for long.
func (o operator) join(name string, id int64) {
	r := Registration{Cluster: "c", Name: name, ID: id, Address: fmt.Sprint(name, ":", id)}
	if id == masterID {
		r.Topics = orders(1)
	}
	if answer := ask(o.t, o.conn, r.command()); answer.Code != remoting.Success {
		o.t.Fatal(answer.Remark)
	}
}

func TestRestartedServerGivesNoPartialRoute(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	o := restart(t)
	o.join("a", masterID)
	o.join("b", 1) // a slave registers no topics
	var calls []*remoting.Call
	for _, code := range []int32{
		remoting.GetRouteByTopic, remoting.GetBrokerClusterInfo, remoting.GetAllTopicList, remoting.WipeWritePerm,
	} {
		request := &remoting.Command{Code: code}
		request.Fields.Set("topic", "Orders")
		call, err := o.conn.Start(request)
		if err != nil {
			t.Fatal(err)
		}
		calls = append(calls, call)
	}
	if found, err := brokers(t.Context(), new(peer.Dialer), o.address, "a"); err != nil || len(found) != 1 {
		t.Errorf("a starting broker finds %v: %v", found, err)
	}
	for i, call := range calls {
		answer, err := call.Wait(t.Context())
		if err != nil || answer.Code != remoting.SystemError || !strings.Contains(answer.Remark, `["b"]`) {
			t.Errorf("request %d: %+v, %v", i, answer, err)
		}
	}
	o.join("b", masterID)
	route := string(o.want(remoting.Success, remoting.GetRouteByTopic, "topic", "Orders").Body)
	if !strings.Contains(route, "a:0") || !strings.Contains(route, "b:0") {
		t.Errorf("the route is %s", route)
	}
}

// A server cannot read its roster, as after an upgrade or with a new disk. The request waits for the first brokers.
func TestServerWithoutRosterHoldsTheFirstRequests(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, rosterFile), []byte(`{"torn`), 0o644); err != nil {
		t.Fatal(err)
	}
	o := operate(t, func(s *Server) error { return s.OpenConfig(filepath.Join(dir, "kvConfig.json")) })
	waitfor.Equal(t, "the code of a missing topic", remoting.TopicNotExist, func() int32 {
		return ask(t, o.conn, &remoting.Command{Code: remoting.GetRouteByTopic}).Code
	})
	o.server.roster.mu.Lock()
	defer o.server.roster.mu.Unlock()
	if age := time.Since(o.server.roster.began); age < minWarmUp {
		t.Errorf("the server denies a topic %v after its start", age)
	}
}

func TestRosterGivesUpGroupsThatStayAway(t *testing.T) {
	path, began := filepath.Join(t.TempDir(), rosterFile), time.Now()
	start := func() *roster {
		r := new(roster)
		if err := r.open(path); err != nil {
			t.Fatal(err)
		}
		r.begin(began)
		return r
	}
	step := func(r *roster, after time.Duration, present map[string]bool, want string) {
		t.Helper()
		lost, isComplete := r.update(present, began.Add(after))
		if _, err := r.save(); err != nil || fmt.Sprint(lost, isComplete) != want {
			t.Errorf("after %v: %v, %t, %v; want %s", after, lost, isComplete, err, want)
		}
	}
	r := start()
	step(r, 0, map[string]bool{"own": false, "foreign": true, "removed": false}, "[] false")
	step(r, time.Minute, map[string]bool{"own": false, "foreign": true}, "[] true")
	step(r, time.Minute+time.Second, nil, "[] true") // they stop just before the server
	r = start()
	step(r, ownReturn-1, nil, "[] false")
	step(r, ownReturn, nil, "[own] false")
	step(r, foreignReturn, nil, "[foreign] true")
	step(start(), minWarmUp, nil, "[] true")
}
