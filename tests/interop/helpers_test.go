package interop

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// ask sends a request. Fields are names and values in turn.
func ask(t testing.TB, address string, code int32, body string, fields ...any) *remoting.Command {
	t.Helper()
	return do(t, address, brokertest.Request(code, body, fields...))
}

// do returns the answer to a request, whatever its code is.
func do(t testing.TB, address string, request *remoting.Command) *remoting.Command {
	t.Helper()
	return brokertest.AskAt(t, address, remoting.Options{}, request)
}

// retry repeats a request until it succeeds, because a starting master refuses.
func retry(t testing.TB, address string, request *remoting.Command) (answer *remoting.Command) {
	t.Helper()
	waitfor.Success(t, fmt.Sprint("request ", request.Code, " at ", address), func() error {
		answer = do(t, address, request)
		return brokertest.Err(answer, nil)
	})
	return answer
}

// pull requests messages without long polling.
func pull(t testing.TB, address, group, topic string, queue int, offset int64) *remoting.Command {
	t.Helper()
	return do(t, address, brokertest.Pull(group, topic, queue, offset))
}

var field = brokertest.Field

// ports returns a free port for clients. The next port, for slaves, and the second one below are free, too.
func ports(t testing.TB) int {
	t.Helper()
	return int(netip.MustParseAddrPort(testport.RocketMQAddress(t)).Port())
}

func local(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }
