package interop

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/warmlog/warmlog/broker/remoting"
)

// mqadmin creates a user, which survives a kill. The Java and Go clients use it over TLS.
func TestAccessControlAndTLS(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	file, names := filepath.Join(t.TempDir(), "admin"), local(ports(t))
	must(t, os.WriteFile(file, []byte("root:top secret\n"), 0o600))
	n := newNode(t, "", "--name-service", names, "--admin-file", file)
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
		producer.WithSendMsgTimeout(5*time.Minute), producer.WithCredentials(shop), producer.WithTls(true))
	must(t, err)
	must(t, p.Start())
	defer p.Shutdown()
	send := func() error {
		_, err := p.SendSync(t.Context(), primitive.NewMessage("Sales", []byte("go")))
		return err
	}
	await(t, "a message is accepted", func() bool { return send() == nil })
	var got inbox
	side.consume(t, "shop-go", "Sales", got.take, consumer.WithCredentials(shop), consumer.WithTls(true))
	await(t, "both messages are consumed", func() bool { return got.has("java") && got.has("go") })
	admin(`success`, "deleteUser -u shop")
	if send() == nil {
		t.Error("a deleted user sends a message")
	}
}
