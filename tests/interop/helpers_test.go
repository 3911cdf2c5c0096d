package interop

import (
	"context"
	"fmt"
	"net/netip"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// ask sends a request. Fields are names and values in turn.
func ask(t testing.TB, address string, code int32, body string, fields ...any) *remoting.Command {
	t.Helper()
	return askWith(t, remoting.Options{}, address, command(code, body, fields...))
}

// askWith sends a request on a connection with options.
func askWith(t testing.TB, o remoting.Options, address string, request *remoting.Command) *remoting.Command {
	t.Helper()
	conn, err := remoting.Dial(t.Context(), address, o)
	must(t, err)
	defer conn.Close()
	var answer *remoting.Command
	waitfor.Call(t, fmt.Sprint("the answer to request ", request.Code), func(ctx context.Context) error {
		answer, err = conn.Call(ctx, request)
		return err
	})
	return answer
}

func command(code int32, body string, fields ...any) *remoting.Command {
	cmd := &remoting.Command{Code: code, Version: remoting.Version, Body: []byte(body)}
	for i := 0; i < len(fields); i += 2 {
		cmd.Fields.Set(fields[i].(string), fmt.Sprint(fields[i+1]))
	}
	return cmd
}

// pull requests messages without long polling.
func pull(t testing.TB, address, group, topic string, queue int, offset int64) *remoting.Command {
	t.Helper()
	return ask(t, address, remoting.PullMessage, "", "consumerGroup", group, "topic", topic, "queueId", queue, "queueOffset", offset,
		"maxMsgNums", 32, "sysFlag", 4, "commitOffset", 0, "suspendTimeoutMillis", 0, "subscription", "*", "subVersion", 0)
}

func field(c *remoting.Command, name string) string {
	v, _ := c.Fields.Get(name)
	return v
}

// ports returns a free port for clients. The next port, for slaves, and the second one below are free, too.
func ports(t testing.TB) int {
	t.Helper()
	return int(netip.MustParseAddrPort(testport.RocketMQAddress(t)).Port())
}

func local(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }
