package interop

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// proxyConfig has the settings of docs/broker/access.md, and two ports.
const proxyConfig = `{
	"rocketMQClusterName": "DefaultCluster",
	"enableAclRpcHookForClusterMode": true,
	"innerClientAuthenticationCredentials": "{\"accessKey\":\"proxy\",\"secretKey\":\"of-proxy\"}",
	"authenticationEnabled": true,
	"authenticationMetadataProvider": "org.apache.rocketmq.proxy.auth.ProxyAuthenticationMetadataProvider",
	"authorizationEnabled": true,
	"authorizationMetadataProvider": "org.apache.rocketmq.proxy.auth.ProxyAuthorizationMetadataProvider",
	"grpcServerPort": %d,
	"remotingListenPort": %d
}`

// RocketMQ's proxy runs in cluster mode in front of the broker and the name service, which require signatures and TLS.
// The clients are in grpc.
func TestProxy(t *testing.T) {
	built := os.Getenv("WARMLOG_INTEROP_GRPC")
	if built == "" {
		t.Skip("needs Java, Maven, Node.js and Python: tests/interop/grpc/run sets WARMLOG_INTEROP_GRPC")
	}
	ctx := t.Context()
	if end, ok := t.Deadline(); ok { // a timeout of go test would leave the processes behind
		var cancel func()
		ctx, cancel = context.WithDeadline(ctx, end.Add(-10*time.Second))
		defer cancel()
	}
	home, port := t.TempDir(), ports(t)
	n := newSecuredNode(t, "--require-tls", "--reveal-passwords")
	process := func(name string, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, name, args...)
		cmd.Env = append(os.Environ(), "HOME="+home, "ROCKETMQ_HOME="+home, "NODE_PATH="+filepath.Join(built, "node_modules"), "no_grpc_proxy=127.0.0.1")
		return cmd
	}
	jvm := func(part string, args ...string) *exec.Cmd {
		path, err := os.ReadFile(filepath.Join(built, part+".path"))
		must(t, err)
		return process("java", append([]string{"-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData",
			"-Duser.home=" + home, "-Djava.io.tmpdir=" + home, "-cp", built + ":" + string(path)}, args...)...)
	}
	n.start()
	for topic, kind := range map[string]string{"java": "NORMAL", "node": "NORMAL", "python": "NORMAL", "fifo": "FIFO", "delay": "DELAY", "transaction": "TRANSACTION"} {
		waitfor.True(t, "the topic is created", func() bool {
			return n.ask(brokertest.CreateTopic(topic, 2, "attributes", "+message.type="+kind)).Code == remoting.Success
		})
	}
	n.ask(brokertest.Request(remoting.UpdateAndCreateGroup,
		`{"groupName":"fifo","consumeMessageOrderly":true,"retryMaxTimes":1}`))
	n.addUser("proxy", "Super")
	n.addUser("shop", "Normal", "Pub Sub Topic:*", "Sub Group:*")
	n.addUser("visitor", "Normal", "Pub Sub Topic:other")

	config := filepath.Join(home, "proxy.json")
	must(t, os.WriteFile(config, fmt.Appendf(nil, proxyConfig, port, port+1), 0o600))
	proxy := jvm("proxy", "-Dtls.enable=true", "org.apache.rocketmq.proxy.ProxyStartup",
		"-pm", "cluster", "-n", n.names, "-pc", config)
	proxy.Stderr = os.Stderr
	out, err := proxy.StdoutPipe()
	must(t, err)
	must(t, proxy.Start())
	t.Cleanup(func() { _ = proxy.Wait() }) // the end of the context kills it
	started := false
	waitfor.Return(t, "the start of the proxy", func() {
		for lines := bufio.NewScanner(out); !started && lines.Scan(); {
			started = strings.Contains(lines.Text(), "startup successfully")
		}
	})
	if !started {
		t.Fatal("the proxy does not start")
	}
	go func() { _, _ = io.Copy(io.Discard, out) }()

	for _, refused := range []struct{ user, password, reason string }{
		{"shop", "wrong", "check signature failed"},
		{"visitor", "of-visitor", "no permission"},
		{"root", "", "Authentication failed"}, // the proxy does not get the administrator's password
	} {
		text, err := process("node", "grpc/client.js", local(port), refused.user, refused.password).CombinedOutput()
		if err == nil || !strings.Contains(string(text), refused.reason) {
			t.Errorf("%+v: error %v:\n%s", refused, err, text)
		}
	}
	for name, client := range map[string]*exec.Cmd{
		"java":   jvm("client", "Client", local(port)),
		"node":   process("node", "grpc/client.js", local(port)),
		"python": process(filepath.Join(built, "python/bin/python"), "grpc/client.py", local(port)),
	} {
		t.Run(name, func(t *testing.T) {
			client.Args = append(client.Args, "shop", "of-shop")
			text, err := client.CombinedOutput()
			for i := range 10 {
				if err != nil || strings.Count(string(text), fmt.Sprintln("received", i)) != 1 {
					t.Fatalf("message %d, error %v:\n%s", i, err, text)
				}
			}
			offset := func(code int32, topic string, queue int) string {
				request := brokertest.Request(code, "", "consumerGroup", name, "topic", topic, "queueId", queue)
				return field(n.ask(request), "offset")
			}
			for queue := range 2 {
				if at, end := offset(remoting.QueryConsumerOffset, name, queue), offset(remoting.GetMaxOffset, name, queue); at != end {
					t.Errorf("queue %d is acknowledged up to %s of %s", queue, at, end)
				}
			}
			if dead := offset(remoting.GetMaxOffset, "%DLQ%fifo", 0); name == "java" && dead != "1" {
				t.Errorf("%s dead letters, want 1", dead)
			}
		})
	}
}
