package naming

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// operator is a connection to a server.
type operator struct {
	t       *testing.T
	conn    *remoting.Conn
	server  *Server
	address string
}

// operate starts a server, which prepare may change before.
func operate(t *testing.T, prepare func(*Server) error) operator {
	t.Helper()
	s := NewServer(remoting.Options{})
	t.Cleanup(s.Close)
	if prepare != nil {
		if err := prepare(s); err != nil {
			t.Fatal(err)
		}
	}
	address := brokertest.Serve(t, s)
	return operator{t, dial(t, address), s, address}
}

// want sends a request, and checks the code of its answer. fields alternates between names and values.
func (o operator) want(want, code int32, fields ...string) *remoting.Command {
	o.t.Helper()
	request := &remoting.Command{Code: code, Version: remoting.Version}
	for pair := range slices.Chunk(fields, 2) {
		request.Fields.Set(pair[0], pair[1])
	}
	answer := ask(o.t, o.conn, request)
	if answer.Code != want {
		o.t.Errorf("request %d %.60q: code %d, want %d: %s", code, fields, answer.Code, want, answer.Remark)
	}
	return answer
}

func (o operator) register(r Registration) {
	o.t.Helper()
	if _, err := o.server.Table.Register(&r, time.Now()); err != nil {
		o.t.Fatal(err)
	}
}

// wantPerms checks the permissions in the route of a topic, as in "a:6 b:4".
func (o operator) wantPerms(topic, want string) {
	o.t.Helper()
	var got []string
	list, topics := o.server.Table.Brokers(topic)
	for i, b := range list {
		got = append(got, fmt.Sprint(b.Name, ":", topics[i].Perm))
	}
	if got := strings.Join(got, " "); got != want {
		o.t.Errorf("the route of %s has %q, want %q", topic, got, want)
	}
}

func (o operator) put(want int32, namespace, key, value string) {
	o.t.Helper()
	o.want(want, remoting.PutKVConfig, "namespace", namespace, "key", key, "value", value)
}

func master(cluster, name string) Registration {
	topics := map[string]tables.Topic{"Orders": {Perm: 6}, "Archive": {Perm: 4}}
	return Registration{Cluster: cluster, Name: name, Address: name + ":1", Topics: topics}
}

func TestDrainOutlastsRegistrations(t *testing.T) {
	o, a := operate(t, nil), master("c", "a")
	o.register(a)
	o.register(master("c", "b"))
	answer := o.want(remoting.Success, remoting.WipeWritePerm, "brokerName", "a")
	if n, _ := answer.Fields.Get("wipeTopicCount"); n != "2" {
		t.Errorf("%q topics are drained, want 2", n)
	}
	o.wantPerms("Orders", "a:4 b:6")
	a.Topics["New"], a.Version.Counter = tables.Topic{Perm: 7}, 1
	o.register(a)
	o.register(Registration{Cluster: "c", Name: "a", ID: 1, Address: "slave:1"})
	o.wantPerms("Orders", "a:4 b:6")
	o.wantPerms("New", "a:5")

	answer = o.want(remoting.Success, remoting.AddWritePerm, "brokerName", "a")
	if n, _ := answer.Fields.Get("addTopicCount"); n != "3" {
		t.Errorf("%q topics are restored, want 3", n)
	}
	o.wantPerms("Orders", "a:6 b:6")
	o.wantPerms("New", "a:7")
	o.wantPerms("Archive", "a:4 b:4")
}

func TestDrainEndsWithRestartOfMaster(t *testing.T) {
	o, a := operate(t, nil), master("c", "a")
	o.register(a)
	o.register(Registration{Cluster: "c", Name: "a", ID: 1, Address: "slave:1"})
	o.want(remoting.Success, remoting.WipeWritePerm, "brokerName", "a")
	o.server.Table.Unregister(a.Name, a.Address)
	o.wantPerms("Orders", "a:4")
	o.register(a)
	o.wantPerms("Orders", "a:6")
}

func TestClusterNameNarrowsRequests(t *testing.T) {
	o := operate(t, nil)
	o.register(master("east", "a"))
	o.register(master("west", "b"))
	o.want(remoting.Success, remoting.DeleteTopicInNameServer, "topic", "Orders", "clusterName", "north")
	o.wantPerms("Orders", "a:6 b:6")
	o.want(remoting.Success, remoting.DeleteTopicInNameServer, "topic", "Orders", "clusterName", "east")
	o.wantPerms("Orders", "b:6")
	o.want(remoting.Success, remoting.DeleteTopicInNameServer, "topic", "Orders")
	o.wantPerms("Orders", "")

	inEast := []string{"brokerName", "b", "brokerAddr", "b:1", "clusterName", "east"}
	if answer := o.want(remoting.Success, remoting.QueryDataVersion, inEast...); len(answer.Body) > 0 {
		t.Errorf("the broker has the version %s in another cluster", answer.Body)
	}
	o.want(remoting.Success, remoting.UnregisterBroker, inEast...)
	o.wantPerms("Archive", "a:4 b:4")
	o.want(remoting.Success, remoting.UnregisterBroker, "brokerName", "b", "brokerAddr", "b:1", "clusterName", "west")
	o.wantPerms("Archive", "a:4")
}

func TestOrderedTopicOutlastsRestart(t *testing.T) {
	path := filepath.Join(t.TempDir(), "config", "kvConfig.json")
	start := func() operator {
		o := operate(t, func(s *Server) error { return s.OpenConfig(path) })
		o.register(master("c", "a"))
		return o
	}
	wantOrdered := func(o operator, topic string, want bool) {
		t.Helper()
		route := o.want(remoting.Success, remoting.GetRouteByTopic, "topic", topic).Body
		if strings.Contains(string(route), `"orderTopicConf":"a:4;b:4"`) != want || !json.Valid(route) {
			t.Errorf("the route of %s is %s", topic, route)
		}
	}
	key := []string{"namespace", orderNamespace, "key", "Orders"}
	o := start()
	o.want(remoting.QueryNotFound, remoting.GetKVConfig, key...)
	o.put(remoting.Success, orderNamespace, "Orders", "a:4;b:4")
	o.put(remoting.Success, "other", "Archive", "a:4;b:4")
	o.server.Close()

	o = start()
	wantOrdered(o, "Orders", true)
	wantOrdered(o, "Archive", false)
	if value, _ := o.want(remoting.Success, remoting.GetKVConfig, key...).Fields.Get("value"); value != "a:4;b:4" {
		t.Errorf("the value is %q", value)
	}
	list := o.want(remoting.Success, remoting.GetKVList, "namespace", orderNamespace)
	if string(list.Body) != `{"table":{"Orders":"a:4;b:4"}}` {
		t.Errorf("the list is %s", list.Body)
	}
	o.want(remoting.Success, remoting.DeleteKVConfig, key...)
	o.server.Close()

	o = start()
	wantOrdered(o, "Orders", false)
	o.want(remoting.QueryNotFound, remoting.GetKVList, "namespace", orderNamespace)
	o.want(remoting.Success, remoting.GetKVConfig, "namespace", "other", "key", "Archive")
}

func TestRegistrarReportsOrderedTopics(t *testing.T) {
	o := operate(t, nil)
	o.put(remoting.Success, orderNamespace, "Orders", "a:4")
	ordered, a := make(chan []string, 100), master("c", "a")
	r := NewRegistrar(RegistrarOptions{
		Servers: []string{o.address},
		Current: func() *Registration { return &a },
		Ordered: func(topics []string) { ordered <- topics },
	})
	defer r.Close()
	if got := waitfor.Receive(t, "the ordered topics", ordered); !slices.Equal(got, []string{"Orders"}) {
		t.Errorf("the ordered topics are %q", got)
	}
}

func TestInvalidPairsAreRefused(t *testing.T) {
	o := operate(t, nil)
	for _, value := range []string{"a", "a:", ":4", "a:-1", "a:4;;b:4", "a:4,b:4", "a:2000000000"} {
		o.put(remoting.InvalidParameter, orderNamespace, "Orders", value)
	}
	o.put(remoting.InvalidParameter, "", "key", "value")
	o.put(remoting.InvalidParameter, "other", strings.Repeat("k", maxName+1), "value")
	o.put(remoting.InvalidParameter, "other", "key", strings.Repeat("v", maxValue+1))
	o.want(remoting.InvalidParameter, remoting.PutKVConfig, "namespace", "other", "key", "key")
	if all := o.server.config.namespaces(); len(all) > 0 {
		t.Errorf("stored are %v", all)
	}
}

func TestPairsAreLimited(t *testing.T) {
	path := filepath.Join(t.TempDir(), "kvConfig.json")
	text := fmt.Appendf(nil, "\ufeff"+`{"configTable":{"other":{"large":%q}}}`, strings.Repeat("v", maxConfig-100))
	if err := os.WriteFile(path, text, 0o644); err != nil {
		t.Fatal(err)
	}
	o := operate(t, func(s *Server) error { return s.OpenConfig(path) })
	o.put(remoting.SystemError, "other", "more", strings.Repeat("v", 100))
	o.want(remoting.QueryNotFound, remoting.GetKVConfig, "namespace", "other", "key", "more")
	o.want(remoting.Success, remoting.DeleteKVConfig, "namespace", "other", "key", "large")
	o.put(remoting.Success, "other", "more", strings.Repeat("v", 100))
}

func TestCorruptPairsAreSetAside(t *testing.T) {
	path := filepath.Join(t.TempDir(), "kvConfig.json")
	open := func(s *Server) error { return s.OpenConfig(path) }
	operate(t, open).put(remoting.Success, orderNamespace, "Orders", "a:9")
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(strings.Replace(string(text), "a:9", "a:1", 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	operate(t, open).want(remoting.QueryNotFound, remoting.GetKVConfig, "namespace", orderNamespace, "key", "Orders")
	if kept, err := filepath.Glob(path + ".corrupt-*"); len(kept) != 1 {
		t.Errorf("kept are %q: %v", kept, err)
	}
}

func TestFaultsOfConfigFileAreReported(t *testing.T) {
	path := filepath.Join(t.TempDir(), "kvConfig.json")
	o := operate(t, func(s *Server) error { return s.OpenConfig(path) })
	if err := os.Mkdir(path, 0o755); err != nil { // no file can replace it
		t.Fatal(err)
	}
	o.put(remoting.SystemError, orderNamespace, "Orders", "a:4")
	o.want(remoting.QueryNotFound, remoting.GetKVConfig, "namespace", orderNamespace, "key", "Orders")

	path = filepath.Join(path, "edited.json")
	if err := os.WriteFile(path, []byte(`{"configTable":{`), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := o.server.OpenConfig(path); err == nil || !strings.Contains(err.Error(), path) {
		t.Errorf("opening an incomplete file: %v", err)
	}
	if err := o.server.OpenConfig(path); err == nil || !strings.Contains(err.Error(), "line 1, column 16") {
		t.Errorf("the error lacks the position: %v", err)
	}
}

// Each request succeeds with its permission, and is denied without a signature and with all other permissions.
func TestRequestsOfOperatorsNeedPermissions(t *testing.T) {
	o := operate(t, func(s *Server) (err error) {
		s.Users, err = acl.Load(t.TempDir(), remoting.Credentials{AccessKey: "root", SecretKey: "secret"})
		return err
	})
	o.register(master("east", "a"))
	user := o
	credentials := remoting.Credentials{AccessKey: "user", SecretKey: "secret"}
	user.conn = brokertest.DialWith(t, o.address, remoting.Options{Credentials: credentials})
	grant := func(entries ...acl.Entry) {
		set := func(*acl.User) (*acl.User, error) { return &acl.User{Password: "secret", Entries: entries}, nil }
		if err := o.server.Users.Change("user", set); err != nil {
			t.Fatal(err)
		}
	}
	all, _ := acl.ParseActions([]string{"All"})
	pair := func(namespace, key string) []string {
		return []string{"namespace", namespace, "key", key, "value", "a:4"}
	}
	for _, row := range []struct {
		code     int32
		fields   []string
		action   acl.Actions
		resource string
	}{
		{remoting.WipeWritePerm, []string{"brokerName", "a"}, acl.Update, "Cluster:east"},
		{remoting.AddWritePerm, []string{"brokerName", "a"}, acl.Update, "Cluster:east"},
		{remoting.PutKVConfig, pair(orderNamespace, "Orders"), acl.Create, "Topic:Orders"},
		{remoting.DeleteKVConfig, pair(orderNamespace, "Orders"), acl.Delete, "Topic:Orders"},
		{remoting.DeleteKVConfig, pair(orderNamespace, "%RETRY%g"), acl.Delete, "Group:g"},
		{remoting.PutKVConfig, pair("other", "Orders"), acl.Update, "Cluster:*"},
		{remoting.GetKVConfig, pair("other", "Orders"), acl.Get, "Cluster:*"},
		{remoting.GetKVList, pair("other", "Orders"), acl.Get, "Cluster:*"},
		{remoting.DeleteKVConfig, pair("other", "Orders"), acl.Update, "Cluster:*"},
		{remoting.GetNameServerConfig, nil, acl.Get, "Cluster:*"},
		{remoting.DeleteTopicInNameServer, []string{"topic", "Orders"}, acl.Delete, "Topic:Orders"},
	} {
		o.want(remoting.NoPermission, row.code, row.fields...)
		grant(acl.Entry{Resource: "*", Actions: all},
			acl.Entry{Resource: row.resource, Actions: row.action, Deny: true})
		user.want(remoting.NoPermission, row.code, row.fields...)
		grant(acl.Entry{Resource: row.resource, Actions: row.action})
		user.want(remoting.Success, row.code, row.fields...)
	}
	o.want(remoting.QueryNotFound, remoting.GetKVConfig, pair(orderNamespace, "Orders")...)
}
