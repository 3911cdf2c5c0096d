package broker_test

import (
	"crypto/tls"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/internal/naming"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func loginWithTLS(t testing.TB, b *broker.Broker, name string) client {
	conn := brokertest.DialWith(t, b.Address(), remoting.Options{
		TLS:         &tls.Config{InsecureSkipVerify: true},
		Credentials: remoting.Credentials{AccessKey: name, SecretKey: "secret"},
	})
	return client{t, conn}
}

// The name service and the master require TLS. The slave does not, and finds out that they do.
func TestBrokersUseTLSWhereItIsRequired(t *testing.T) {
	t.Parallel()
	service := brokertest.Serve(t, naming.NewServer(remoting.Options{RequireTLS: true}))
	o := broker.Options{NameServers: []string{service}}
	o.Remoting.RequireTLS = true
	master := open(t, secured(t, o))
	waitfor.Call(t, "a ready master", master.Node().Ready)
	wantCode(t, login(t, master, "root", "secret").send("Orders", 0, "plain"), remoting.NoPermission)
	secure := loginWithTLS(t, master, "root")
	countsOnlyTheClient := func() bool { return strings.Contains(secure.runtimeInfo(), `"connectionsWithoutTLS":"1"`) }
	waitfor.True(t, "the count of the client", countsOnlyTheClient)

	o.ID, o.Remoting.RequireTLS = 1, false
	slave := open(t, secured(t, o))
	follows(t, slave, master)
	atSlave := login(t, slave, "root", "secret")
	wantCode(t, secure.send("Orders", 0, "encrypted"), remoting.Success)
	atSlave.awaitCode("a deletion that the slave passes on", remoting.Success, func() *remoting.Command {
		return atSlave.ask(remoting.DeleteTopicInBroker, "", "topic", "Orders")
	})
	wantCode(t, secure.ask(remoting.GetTopicConfig, "", "topic", "Orders"), remoting.TopicNotExist)
	// The slave dials for several purposes. Each dial that begins before one has learned of TLS makes a plain attempt.
	waitfor.True(t, "the count of the slave's first attempts", func() bool { return !countsOnlyTheClient() })
}

func TestFormerMasterForwardsWithRequiredTLS(t *testing.T) {
	t.Parallel()
	former, master := promotedPair(t, func(o broker.Options) broker.Options {
		o.Remoting.RequireTLS = true
		return o
	})
	wantCode(t, loginWithTLS(t, former, "").send("Orders", 0, "forwarded"), remoting.Success)
	wantStored(t, master, "Orders", "forwarded")
}
