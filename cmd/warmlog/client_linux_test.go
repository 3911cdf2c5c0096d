package main

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
)

// at returns the words of a command line for a broker, which may be slow on a busy machine.
func at(address, line string) []string {
	return append(strings.Fields(line), "--broker", address, "--timeout", "3m")
}

// call sends a request that must succeed.
func call(t *testing.T, conn *remoting.Conn, code int32, body string, fields ...any) *remoting.Command {
	t.Helper()
	return brokertest.Succeed(t, conn, brokertest.Request(code, body, fields...))
}

// brokerCommands has a line for each command that works at a broker.
var brokerCommands = []string{
	"status", "lags", "promote", "in-sync 0", "reset --group billing --topic orders --to 0",
	"trim --topic orders --below 1",
}

// serveWith returns the address of a server with a handler.
func serveWith(t *testing.T, handler func(*remoting.Request)) string {
	return brokertest.Serve(t, remoting.NewServer(remoting.Options{Handler: handler}))
}

func TestCommandsFailAtAServerThatIsNoBroker(t *testing.T) {
	t.Parallel()
	serving := lines[servingJSON](t, start(t, "serve", "--json", "--dir", t.TempDir(),
		"--listen", "127.0.0.1:0", "--ha", "127.0.0.1:0", "--name-service", "127.0.0.1:0").line())[0]
	hanging := testport.Listen(t) // accepts no connection
	defer hanging.Close()
	mute := serveWith(t, func(*remoting.Request) {}) // as RocketMQ 4's name server with an unknown code
	for _, line := range brokerCommands {
		wantRefused(t, exitFailed, "name service", at(serving.NameServers[0], line)...)
		wantRefused(t, exitFailed, "is that the --listen address", at(serving.HA, line)...)
		for _, address := range []string{hanging.Addr().String(), mute} {
			wantRefused(t, exitFailed, "no answer within 20ms", append(at(address, line), "--timeout", "20ms")...)
		}
	}
}

// The server is a master in its first answer, and hangs once it has got a change.
func TestChangeAtABrokerThatHangsMayTakeEffect(t *testing.T) {
	t.Parallel()
	var hangs atomic.Bool
	address := serveWith(t, func(r *remoting.Request) {
		if r.Code != remoting.GetBrokerHAStatus {
			hangs.Store(true)
		}
		if !hangs.Load() {
			_ = r.Ticket().Answer(&remoting.Command{Body: []byte(`{"master":true,"warmlog":{"role":"master"}}`)})
		}
	})
	for timeout := 100; !hangs.Load(); timeout *= 2 { // a busy machine can need longer to connect
		_, errOut, code := tool(t, append(at(address, "in-sync 0"), "--timeout", fmt.Sprint(timeout, "ms"))...)
		if hangs.Load() && (code != exitFailed || !strings.Contains(errOut, "silent for") ||
			!strings.Contains(errOut, "can still take effect")) {
			t.Errorf("exit %d, %s", code, errOut)
		}
	}
}

// RocketMQ would store brokerId=0 as a setting of its slave.
func TestSettingsOfRocketMQStayUnchanged(t *testing.T) {
	t.Parallel()
	address := serveWith(t, func(r *remoting.Request) {
		if r.Code == remoting.UpdateBrokerConfig {
			t.Errorf("the broker got %s", r.Body)
		}
		_ = r.Ticket().Answer(&remoting.Command{Body: []byte(`{"table":{"brokerVersionDesc":"V5_3_3"}}`)})
	})
	for _, line := range []string{"status", "promote --force", "in-sync 0 --slave"} {
		wantRefused(t, exitFailed, "use mqadmin", at(address, line)...)
	}
}

// A fault can contain what a peer has sent.
func TestStatusShowsFaultsAsText(t *testing.T) {
	t.Parallel()
	const state = `{"master":true,"warmlog":{"role":"master",` +
		`"faults":[{"name":"refusing","text":"refusing: \u001b[2J\nrole slave"}]}}`
	address := serveWith(t, func(r *remoting.Request) { _ = r.Ticket().Answer(&remoting.Command{Body: []byte(state)}) })
	for line, want := range map[string]string{
		"status": `refusing: \x1b[2J\nrole slave`, "status --json": `"faults":[{"name":"refusing",`,
	} {
		if out, errOut, _ := tool(t, at(address, line)...); !strings.Contains(out, want) {
			t.Errorf("%s prints %q, %s", line, out, errOut)
		}
	}
}

func TestCommandsNeedTheirPermissions(t *testing.T) {
	t.Parallel()
	dir, files, others := t.TempDir(), certificates(t), certificates(t)
	fillTopic(t, dir, "orders", 3)
	root := writeLogin(t, "root:open sesame")
	_, address := startBroker(t, "--dir", dir, "--admin-file", root,
		"--require-tls", "--listen-cert", files[1], "--listen-key", files[3])
	admin, err := (&brokerFlags{address: address, admin: root, timeout: 3 * time.Minute}).connect(t.Context())
	storetest.Must(t, err)
	defer admin.close()
	call(t, admin.conn, remoting.UpdateAndCreateGroup, `{"groupName":"billing"}`)
	user := func(name, actions string, resources ...string) string {
		call(t, admin.conn, remoting.CreateUser, `{"password":"secret"}`, "username", name)
		for _, r := range resources {
			body := fmt.Sprintf(`{"policies":[{"entries":[{"decision":"Allow","actions":[%q],"resource":%q}]}]}`,
				actions, r)
			call(t, admin.conn, remoting.CreateACL, body, "subject", "User:"+name)
		}
		return writeLogin(t, name+":secret")
	}
	watcher := user("watcher", "Get", "Cluster:DefaultCluster", "Group:*", "Topic:*")
	reader := user("reader", "Get", "Group:billing", "Topic:orders")
	mover := user("mover", "Update", "Group:billing", "Topic:orders")
	as := func(file, line string) []string {
		return append(at(address, line), "--admin-file", file, "--tls-ca", files[5])
	}

	wantText(t, good(t, as(mover, "reset --group billing --topic orders --queue 0 --to now --json")...),
		`{"group":"billing","topic":"orders","queue":0,"offset":3}`+"\n")
	wrong := writeLogin(t, "root:mistyped")
	for _, line := range brokerCommands {
		wantRefused(t, exitFailed, "set --admin-file", at(address, line)...)
		wantRefused(t, exitFailed, "signature", as(wrong, line)...)
		wantRefused(t, exitFailed, "certificate", append(as(root, line), "--tls-ca", others[5])...)
		wantRefused(t, exitFailed, `user "reader"`, as(reader, line)...)
		if slices.Contains([]string{"status", "lags"}, line) {
			good(t, as(watcher, line)...)
		} else {
			wantRefused(t, exitFailed, `user "watcher"`, as(watcher, line)...)
		}
	}
	if got := lines[lagJSON](t, good(t, as(reader, "lags --group billing --json")...)); len(got) != 1 ||
		got[0].Queues[0] != (queueLagJSON{Offset: 3, MaxOffset: 3}) {
		t.Errorf("after the refusals: %+v", got)
	}
}
