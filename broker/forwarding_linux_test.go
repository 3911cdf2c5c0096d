package broker_test

import (
	"fmt"
	"net"
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// askFrom sends a request from an IP address of this machine.
func askFrom(t testing.TB, ip string, b *broker.Broker, request *remoting.Command) *remoting.Command {
	t.Helper()
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(ip)}}
	conn, err := dialer.DialContext(t.Context(), "tcp", b.Address())
	must(t, err)
	defer conn.Close()
	_, err = conn.Write(remoting.Append(nil, request))
	must(t, err)
	answer, err := brokertest.ReadFrame(conn)
	must(t, err)
	return answer
}

// The brokers connect with each other from 127.0.0.1.
func TestForwardedWritesHaveThePermissionsOfTheClientsAddress(t *testing.T) {
	t.Parallel()
	former, master := promotedPair(t, func(o broker.Options) broker.Options { return secured(t, o) })
	admin := login(t, master, "root", "secret")
	for user, ip := range map[string]string{"near": "127.0.0.1", "far": "127.0.0.2"} {
		addUser(t, master, user)
		body := `{"policies":[{"entries":[{"decision":"Allow","actions":["Pub"],"resource":"*","sourceIps":[%q]}]}]}`
		wantCode(t, admin.ask(remoting.CreateACL, fmt.Sprintf(body, ip), "subject", "User:"+user), remoting.Success)
		waitfor.Text(t, "the permission at the former master", ip, func() string {
			return string(login(t, former, "root", "secret").ask(remoting.GetACL, "", "subject", "User:"+user).Body)
		})
	}
	askFromFar := func(user string, request *remoting.Command) *remoting.Command {
		request.Sign(remoting.Credentials{AccessKey: user, SecretKey: "secret"})
		return askFrom(t, "127.0.0.2", former, request)
	}
	wantCode(t, askFromFar("far", brokertest.Send("Orders", 0, "")), remoting.Success)
	wantCode(t, askFromFar("near", brokertest.Send("Orders", 0, "")), remoting.NoPermission)

	// Only the master checks the topic of a half message.
	commit := append(admin.half("half"), "commitOrRollback", 8)
	wantCode(t, askFromFar("near", command(remoting.EndTransaction, commit...)), remoting.NoPermission)
	wantCode(t, askFromFar("far", command(remoting.EndTransaction, commit...)), remoting.Success)
	wantStored(t, master, "Orders", "", "half")
}
