package interop

import (
	"crypto/tls"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// securedNode is a node with access control and its own name service.
type securedNode struct{ *node }

var administrator = remoting.Credentials{AccessKey: "root", SecretKey: "top secret"}

// newSecuredNode returns a node that is not started.
func newSecuredNode(t *testing.T, flags ...string) securedNode {
	file, names := filepath.Join(t.TempDir(), "admin"), local(ports(t))
	must(t, os.WriteFile(file, []byte(administrator.AccessKey+":"+administrator.SecretKey+"\n"), 0o600))
	n := newNode(t, "", append(flags, "--name-service", names, "--admin-file", file)...)
	n.names = names
	return securedNode{n}
}

// ask sends a request as the administrator, over TLS.
func (n securedNode) ask(request *remoting.Command) *remoting.Command {
	n.Helper()
	o := remoting.Options{Credentials: administrator, TLS: &tls.Config{InsecureSkipVerify: true}}
	return brokertest.AskAt(n, n.address, o, request)
}

// addUser creates a user with the password "of-NAME", or adds to its entries, which are like "Pub Sub Topic:T".
func (n securedNode) addUser(name, kind string, entries ...string) {
	n.Helper()
	change := func(code int32, body string, fields ...any) {
		must(n, brokertest.Err(n.ask(brokertest.Request(code, body, fields...)), nil))
	}
	change(remoting.CreateUser, fmt.Sprintf(`{"password":"of-%s","userType":%q}`, name, kind), "username", name)
	for _, entry := range entries {
		words := strings.Fields(entry)
		actions, resource := strings.Join(words[:len(words)-1], `","`), words[len(words)-1]
		change(remoting.CreateACL, fmt.Sprintf(
			`{"policies":[{"entries":[{"decision":"Allow","actions":["%s"],"resource":%q}]}]}`, actions, resource),
			"subject", name)
	}
}

// The users have just the permissions that docs/broker/access.md names.
func TestPermissionsOfRepliesAndTraces(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	n := newSecuredNode(t)
	n.start()
	waitfor.Equal(t, "the answer to the new topic", remoting.Success, func() int32 {
		return n.ask(brokertest.CreateTopic("Questions", 1)).Code
	})
	const traces = "Pub Topic:RMQ_SYS_TRACE_TOPIC"
	n.addUser("asker", "Normal", "Pub Topic:Questions", traces)
	n.addUser("expert", "Normal", "Sub Topic:Questions", "Sub Group:experts", "Pub Topic:DefaultCluster_REPLY_TOPIC",
		traces)
	hasTraces := func() bool {
		stored := string(n.ask(brokertest.Pull("tracer", "RMQ_SYS_TRACE_TOPIC", 0, 0, "maxMsgNums", 1000)).Body)
		return strings.Contains(stored, "Pub\x01") && strings.Contains(stored, "SubAfter\x01")
	}
	java(t, "securedRequest", "asker", "of-asker", n.names, "expert", "of-expert")
	waitfor.True(t, "the traces of the producer and of the consumer", hasTraces)
	java(t, "endRequest")
}

// mqadmin creates a user, which survives a kill. The Go client uses it, and the Java client does so over TLS.
func TestAccessControlAndTLS(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	n := newSecuredNode(t)
	names := n.names
	n.start()
	admin := func(want, command string) {
		t.Helper()
		var output string
		for range 5 { // mqadmin times out after 5 s, which happens on a busy machine
			output = java(t, append([]string{"signedAdmin", "root", "top secret", names}, strings.Fields(command+" -b "+n.address)...)...)
			if regexp.MustCompile(want).MatchString(output) {
				return
			}
		}
		t.Fatalf("%q prints\n%s\ninstead of %s", command, output, want)
	}
	admin(`success`, "updateTopic -t Sales -r 1 -w 1")
	admin(`success`, "createUser -u shop -p first")
	admin(`success`, "updateUser -u shop -p second")
	admin(`success`, "createAcl -s User:shop -r Topic:Sales,Topic:Wages,Group:shop-* -a Pub,Sub -i 127.0.0.0/8 -d Allow")
	admin(`success`, "deleteAcl -s User:shop -r Topic:Wages")
	n.kill()
	n.start()
	admin(`(?s)root .*Super.*shop .*Normal +enable`, "listUser")
	admin(`shop .*Normal +enable`, "getUser -u shop")
	admin(`User:shop +Custom +Topic:Sales +\[Pub, Sub\] +\[127.0.0.0/8\] +Allow`, "getAcl -s User:shop")
	admin(`Group:shop-\*`, "listAcl")
	if a := ask(t, names, remoting.UnregisterBroker, "", "brokerName", "broker-a", "brokerAddr", n.address); a.Code != remoting.NoPermission {
		t.Errorf("an unsigned request to the name service gets %+v", a)
	}
	side := goSide{names, n.address}
	side.found(t, "Sales")
	java(t, "secured", "shop", "second", names, "Sales", "shop-java", "Wages")

	shop := primitive.Credentials{AccessKey: "shop", SecretKey: "second", SecurityToken: "token"}
	p, err := rocketmq.NewProducer(producer.WithNameServer([]string{names}), producer.WithInstanceName(fmt.Sprint("sender", goNames.Add(1))),
		producer.WithSendMsgTimeout(5*time.Minute), producer.WithCredentials(shop))
	must(t, err)
	must(t, p.Start())
	defer p.Shutdown()
	send := func() error {
		_, err := p.SendSync(t.Context(), primitive.NewMessage("Sales", []byte("go")))
		return err
	}
	waitfor.Success(t, "a message is accepted", send)
	var got inbox
	side.consume(t, "shop-go", "Sales", got.take, consumer.WithCredentials(shop))
	waitfor.True(t, "both messages are consumed", func() bool { return got.has("java") && got.has("go") })
	admin(`success`, "deleteUser -u shop")
	if send() == nil {
		t.Error("a deleted user sends a message")
	}
}

// This test is not parallel, because WithTls changes all later clients of the process.
func TestGoClientWithTLS(t *testing.T) {
	web := httptest.NewTLSServer(nil) // for its certificate
	web.Close()
	var handshakes atomic.Int64
	names := named(t)
	side := goSide{names, openWith(t, names, func(o *broker.Options) {
		o.Remoting.TLS = &tls.Config{Certificates: web.TLS.Certificates, VerifyConnection: func(tls.ConnectionState) error { handshakes.Add(1); return nil }}
	}).Address()}
	t.Cleanup(func() {
		_, _ = rocketmq.NewProducer(producer.WithNameServer([]string{names}), producer.WithInstanceName("plain"), producer.WithTls(false))
	})
	side.topic(t, "Letters", 1)
	var got inbox
	side.consume(t, "sealed", "Letters", got.take, consumer.WithTls(true))
	side.sender(t)(primitive.NewMessage("Letters", []byte("private")))
	waitfor.True(t, "the message is consumed", func() bool { return got.has("private") })
	if n := handshakes.Load(); n < 2 {
		t.Errorf("%d of two clients use TLS", n)
	}
}
