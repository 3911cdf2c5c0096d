package main

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// startNames starts a name service and returns its address.
func startNames(t *testing.T, args ...string) (*process, string) {
	t.Helper()
	defaults := []string{"nameservice", "--json", "--dir", t.TempDir(), "--listen", "127.0.0.1:0"}
	p := start(t, slices.Concat(defaults, args)...)
	return p, lines[nameServiceJSON](t, p.line())[0].Address
}

// awaitRoute waits until the route of the brokers' template topic has a text.
func awaitRoute(t *testing.T, address string, o remoting.Options, text string) {
	t.Helper()
	waitfor.Text(t, "the route", text, func() string {
		request := brokertest.Request(remoting.GetRouteByTopic, "", "topic", "TBW102")
		return string(brokertest.AskAt(t, address, o, request).Body)
	})
}

func orderTemplateTopic() *remoting.Command {
	return brokertest.Request(remoting.PutKVConfig, "",
		"namespace", "ORDER_TOPIC_CONFIG", "key", "TBW102", "value", "broker-a:3")
}

func TestNameServiceHasBrokersAndOrderedTopicsAfterRestart(t *testing.T) {
	t.Parallel()
	flags := []string{"--dir", filepath.Join(t.TempDir(), "new"), "--listen", testport.Address(t)}
	names, at := startNames(t, flags...)
	_, broker := startBroker(t, "--name-service=", "--namesrv", at)
	awaitRoute(t, at, remoting.Options{}, broker)
	brokertest.Succeed(t, dial(t, at), orderTemplateTopic())
	names.stop()

	startNames(t, flags...)
	awaitRoute(t, at, remoting.Options{}, broker)
	awaitRoute(t, at, remoting.Options{}, `"orderTopicConf":"broker-a:3"`)
}

func TestNameServiceWithTLSAndAccessControl(t *testing.T) {
	t.Parallel()
	files, admin := certificates(t), filepath.Join(t.TempDir(), "admin")
	storetest.Must(t, os.WriteFile(admin, []byte("root:a long password\n"), 0o600))
	_, at := startNames(t, "--admin-file", admin, "--require-tls", "--listen-cert", files[1], "--listen-key", files[3])
	trust, err := loadTLS("", "", files[5])
	storetest.Must(t, err)
	trust.ServerName = "127.0.0.1"
	root := remoting.Credentials{AccessKey: "root", SecretKey: "a long password"}

	for _, c := range []struct {
		tls         *tls.Config
		credentials remoting.Credentials
		code        int32
		remark      string
	}{
		{nil, root, remoting.NoPermission, "TLS"},
		{trust, remoting.Credentials{}, remoting.NoPermission, "not signed"},
		{trust, root, remoting.Success, ""},
	} {
		o := remoting.Options{TLS: c.tls, Credentials: c.credentials}
		answer := brokertest.AskAt(t, at, o, orderTemplateTopic())
		if answer.Code != c.code || !strings.Contains(answer.Remark, c.remark) {
			t.Errorf("code %d, %q; want %d, %q", answer.Code, answer.Remark, c.code, c.remark)
		}
	}
	unsigned, _ := startBroker(t, "--name-service=", "--namesrv", at, "--broker-name", "unsigned")
	unsigned.reports("not signed")
	_, signed := startBroker(t, "--name-service=", "--namesrv", at, "--admin-file", admin)
	awaitRoute(t, at, remoting.Options{TLS: trust}, signed)
}

func TestNameServiceLimitsItsClients(t *testing.T) {
	t.Parallel()
	names, at := startNames(t, "--max-connections", "1")
	_, err := dial(t, at).Call(t.Context(), brokertest.Request(remoting.GetBrokerClusterInfo, ""))
	storetest.Must(t, err)
	if _, err := dial(t, at).Call(t.Context(), brokertest.Request(remoting.GetBrokerClusterInfo, "")); err == nil {
		t.Error("a second connection is served")
	}
	names.reports("too many connections")
}

func TestNameServiceListensOnThisMachineByDefault(t *testing.T) {
	if listen := new(app).nameService().Flag("listen").DefValue; listen != "127.0.0.1:9876" {
		t.Errorf("--listen is %q", listen)
	}
}

func TestNameServiceNamesWhatIsWrong(t *testing.T) {
	taken := testport.Listen(t)
	defer taken.Close()
	corrupt := t.TempDir()
	pairs := filepath.Join(corrupt, "config", "kvConfig.json")
	storetest.Must(t, os.Mkdir(filepath.Dir(pairs), 0o755))
	storetest.Must(t, os.WriteFile(pairs, []byte("{"), 0o644))
	for _, c := range []struct {
		flag, text string
		code       int
	}{
		{"--listen=9876", "--listen", exitMisuse},
		{"--listen=", "--listen", exitMisuse},
		{"--dir=", "--dir", exitMisuse},
		{"--max-memory=0", "--max-memory", exitMisuse},
		{"--listen-cert=file", "listen-key", exitMisuse},
		{"--broker-name=a", "--broker-name", exitMisuse},
		{"--listen=" + taken.Addr().String(), taken.Addr().String(), exitFailed},
		{"--dir=" + pairs, "--dir", exitFailed},
		{"--dir=" + corrupt, pairs, exitFailed},
		{"--admin-file=" + pairs, "USER:PASSWORD", exitFailed},
	} {
		_, errOut, code := tool(t, "nameservice", "--until-eof", "--dir", t.TempDir(), "--listen=127.0.0.1:0", c.flag)
		if code != c.code || !strings.Contains(errOut, c.text) {
			t.Errorf("%s: exit %d, %q; want %d, %q", c.flag, code, errOut, c.code, c.text)
		}
	}
}
